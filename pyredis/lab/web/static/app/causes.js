// The search for a run's causes, which takes many short requests (see "causes" in api.py).

/** Return an experiment's story with its causes; null if that fails, or once not `isWanted()`. */
export async function findCauses(request, experiment, isWanted) {
  while (isWanted()) {
    // Without causes, the page still tells the order of events.
    const response = await request({ type: "causes", ...experiment }).catch(() => null);
    if (!response) break;
    if (response.story && isWanted()) return response.story;
  }
  return null;
}
