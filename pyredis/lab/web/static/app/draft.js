// The content of an editor, with its earlier versions. Each change is stored at once.
//
// All tabs add to one list of versions, and a change after Undo removes none of them. So nothing
// is lost until it is among the oldest of a full list. Versions that were undone before a change
// are *abandoned*: Undo passes only those that have led to the present text, and Redo reaches
// the abandoned ones after it.

import { store, tabStore } from "./store.js";

const VERSIONS_MAX = 100;
const CHARACTERS_MAX = 300_000; // of the versions together; a browser keeps about 5 million

export class Draft {
  #key;
  #current; // as JSON, like the stored versions, so that they can be compared
  #isTyping = false; // whether more typing belongs to the current version
  /** Whether the last change will survive a reload. */
  isKept = true;

  /** The value is the last one of this tab, or else of any tab, or else `initial`. */
  constructor(name, initial) {
    this.#key = `pyredis-draft/${name}`;
    this.#current = tabStore.get(this.#key) ?? this.#stored().current ?? JSON.stringify(initial);
  }

  get value() {
    return JSON.parse(this.#current);
  }

  /** Record typing. Undo takes it back as far as the last `endVersion`, or the last replacement. */
  type(value, isReplacement = false) {
    if (JSON.stringify(value) === this.#current) return;
    this.#isTyping = this.#add(value, this.#isTyping && !isReplacement);
  }

  /** Record a change that Undo takes back by itself. */
  replace(value) {
    if (JSON.stringify(value) !== this.#current) this.#add(value, false);
    this.endVersion();
  }

  endVersion() {
    this.#isTyping = false;
  }

  /** Return whether there is an earlier version (`direction` -1), or a later one (1). */
  has(direction) {
    return this.#neighbor(direction) !== undefined;
  }

  /** Go to that version, if there is one. */
  travel(direction) {
    this.endVersion();
    const next = this.#neighbor(direction) ?? this.#current;
    const undone = this.#undone().filter((each) => each !== next);
    tabStore.set(`${this.#key}/undone`, direction < 0 ? [...undone, this.#current] : undone);
    this.#save(this.#versions(), next, this.#abandoned());
  }

  /**
   * Take over the changes of other tabs, and call `onChange()`, until `signal` is aborted. That
   * includes those that were made while this tab showed something else.
   */
  follow(onChange, signal) {
    const adopt = () => {
      this.#current = this.#stored().current ?? this.#current;
      tabStore.set(this.#key, this.#current);
      this.endVersion();
      onChange();
    };
    store.watch(this.#key, adopt, signal);
    if ((this.#stored().current ?? this.#current) !== this.#current) adopt();
  }

  #stored() {
    return store.get(this.#key) ?? { versions: [] };
  }

  /** Return the versions, oldest first. Another tab may have typed over the current one. */
  #versions() {
    const { versions } = this.#stored();
    return versions.includes(this.#current) ? versions : [...versions, this.#current];
  }

  /** Return the versions that this tab has left by Undo since its last change. */
  #undone() {
    return tabStore.get(`${this.#key}/undone`) ?? [];
  }

  #abandoned() {
    const { versions, abandoned = [] } = this.#stored();
    return abandoned.map((index) => versions[index]);
  }

  #neighbor(direction) {
    const abandoned = this.#abandoned();
    const path = this.#versions().filter((version) => !abandoned.includes(version));
    const versions = [...path, ...abandoned];
    return versions[versions.indexOf(this.#current) + direction];
  }

  /** Append a version after the current one, or in its place. Returns whether it is a new one. */
  #add(value, overwrites) {
    const added = JSON.stringify(value);
    const known = this.#versions();
    const others = known.filter((each) => each !== added && each !== this.#current);
    const newest = overwrites ? [added] : [this.#current, added];
    const versions = [...others, ...newest].slice(-VERSIONS_MAX);
    let size = versions.join("").length;
    while (size > CHARACTERS_MAX && versions.length > 2) size -= versions.shift().length;
    const left = new Set([...this.#abandoned(), ...this.#undone()]);
    const abandoned = others.filter((each) => left.has(each));
    tabStore.set(`${this.#key}/undone`, []);
    this.#save(versions, added, abandoned);
    return !known.includes(added);
  }

  #save(versions, current, abandoned) {
    const indexes = abandoned.map((each) => versions.indexOf(each)).filter((index) => index >= 0);
    this.#current = current;
    this.isKept = store.set(this.#key, { versions, current, abandoned: indexes });
    tabStore.set(this.#key, current);
  }
}
