// Requests to the Python process that serves this page (server.py).

import { store } from "./store.js";

// The token leaves the address bar, so that a copied address does not contain it. The browser
// keeps it for this origin, which includes the port. If it cannot, a reload needs the address.
const given = new URLSearchParams(location.search).get("token");
if (given && store.set("token", given)) {
  history.replaceState(null, "", location.pathname + location.hash);
}

/** Send a request and return the response. Throws an Error whose message is for the user. */
export async function request(body, signal = undefined) {
  const headers = { Authorization: `Bearer ${store.get("token")}` };
  let response;
  try {
    const reply = await fetch("api", {
      method: "POST",
      headers,
      body: JSON.stringify(body),
      signal,
    });
    response = await reply.json();
  } catch {
    throw new Error("The pyredis command that serves this page does not answer.");
  }
  if (response.error) throw new Error(response.error, { cause: response });
  return response;
}
