// What the pages keep in the browser. No other module touches its storage.
//
// Several tabs share that storage. So whoever changes a value reads it just before, and keeps no copy.

class Store {
  /** @type {"localStorage" | "sessionStorage"} */
  #name;
  #unsaved = new Map(); // what the browser has refused to keep; it lasts as long as the page

  /** @param {"localStorage" | "sessionStorage"} name */
  constructor(name) {
    this.#name = name; // If cookies are blocked, even naming the storage throws.
  }

  /** Return a value, or null if there is none. */
  get(key) {
    try {
      return JSON.parse(this.#unsaved.get(key) ?? window[this.#name].getItem(key));
    } catch {
      return null;
    }
  }

  /** Set a value. Returns false if it will not survive a reload: the storage is blocked or full. */
  set(key, value) {
    const text = JSON.stringify(value);
    try {
      window[this.#name].setItem(key, text);
      this.#unsaved.delete(key);
      return true;
    } catch {
      this.#unsaved.set(key, text);
      return false;
    }
  }

  /** Call `onChange()` whenever another tab has set a value, until `signal` is aborted. */
  watch(key, onChange, signal) {
    addEventListener("storage", (event) => event.key === key && onChange(), { signal });
    // A page that the browser has frozen for its Back button has missed those events.
    addEventListener("pageshow", (event) => event.persisted && onChange(), { signal });
  }
}

/** The values of all tabs. They outlast the browser. */
export const store = new Store("localStorage");

/** The values of this tab alone. */
export const tabStore = new Store("sessionStorage");
