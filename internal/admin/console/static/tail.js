// Adds new messages to the live tail without reloading it, so that a half-typed filter and the rows
// that were found stay. The server renders and escapes all markup; this script only moves elements.

const maxRows = 200;
const timeoutMs = 60_000;

const table = document.querySelector("table.messages");
const pausedBadge = document.getElementById("tail-paused");
const isPaused = () => !pausedBadge.hidden || table.querySelector("td.body details[open]") !== null;
const state = () => document.getElementById("tail-state");

function addRows(page) {
  const rows = [...page.querySelectorAll("table.messages > tbody")];
  for (const row of table.querySelectorAll("tr.new")) row.classList.remove("new");
  table.tHead.after(...rows.filter(row => !document.getElementById(row.id)));
  while (table.tBodies.length > maxRows) table.tBodies[maxRows].remove();
}

// Returns false if the console did not respond with a tail.
async function refresh() {
  const response = await fetch(location.origin + location.pathname + state().dataset.newer, { signal: AbortSignal.timeout(timeoutMs) });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  document.querySelector("[role=alert]")?.remove();
  document.querySelector("main").prepend(...page.querySelectorAll("[role=alert]"));
  const next = page.getElementById("tail-state");
  // If the tail was paused meanwhile, the next request gets these messages again.
  if (next && !isPaused()) {
    addRows(page);
    state().replaceWith(next);
    document.getElementById("as-of").replaceWith(page.getElementById("as-of"));
  }
  return next !== null;
}

// Following the link would replace the rows that were collected.
document.getElementById("tail-pause").addEventListener("click", event => {
  event.preventDefault();
  const button = event.currentTarget;
  [button.textContent, button.dataset.other] = [button.dataset.other, button.textContent];
  pausedBadge.hidden = !pausedBadge.hidden;
});

for (;;) {
  await new Promise(resolve => setTimeout(resolve, 1000 * state().dataset.seconds));
  if (!isPaused()) {
    document.getElementById("tail-failed").hidden = await refresh().catch(() => false);
  }
}
