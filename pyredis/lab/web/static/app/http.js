// Requests to the Python process that serves this page (server.py).

// The token leaves the address bar, so that a copied address does not contain it. The browser
// keeps it for this origin, which includes the port.
const given = new URLSearchParams(location.search).get("token");
if (given) {
  localStorage.setItem("token", given);
  history.replaceState(null, "", location.pathname + location.hash);
}

/** Send a request and return the response. Throws an Error whose message is for the user. */
export async function request(body) {
  const headers = { Authorization: `Bearer ${localStorage.getItem("token")}` };
  let response;
  try {
    const reply = await fetch("api", { method: "POST", headers, body: JSON.stringify(body) });
    response = await reply.json();
  } catch {
    throw new Error("The pyredis command that serves this page does not answer.");
  }
  if (response.error) throw new Error(response.error, { cause: response });
  return response;
}
