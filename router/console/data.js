// The URL's fragment, and what the router says. Its records leave out what is zero or empty.

const POLL_MS = 2000, SLOW_POLL_MS = 10000, FIRST_POLL_MS = 50, STALE_MS = 5000, TIMEOUT_MS = 8000;

const state = {
  key: sessionStorage.getItem("key"),
  refusal: "", // why the last key was not accepted
  me: null, // of ui/key
  fleet: null, // the last of ui/fleet, with the `place` that asked for it
  lastKnown: null, // the replicas in the router's own view, if no leader has answered it
};
const seesFleet = () => state.me?.scope === "view";
const withQuery = (path, query = {}) => `${path}?${new URLSearchParams(Object.entries(query).filter(([, value]) => value))}`.replace(/\?$/, "");
const link = (page, query) => withQuery(`#${page}`, query);

// "#nodes?find=h100" is {page: "nodes", find: "h100"}.
function route() {
  const [page, query] = location.hash.slice(1).split("?");
  return { ...Object.fromEntries(new URLSearchParams(query)), page: pageNames().includes(page) ? page : pageNames()[0] };
}

// The page and the thing that it is about, whatever its filters.
const place = ({ page, ...query } = route()) => `${page}/${query[PAGES[page].by] ?? ""}`;

function linkHere(changes) {
  const { page, ...query } = route();
  return link(page, { ...query, ...changes });
}

function go(changes) {
  history.replaceState(null, "", linkHere(changes));
  render();
}

async function request(path, options) {
  const headers = { Authorization: `Bearer ${state.key}`, "Content-Type": "application/json" };
  const response = await fetch(path, { headers, signal: AbortSignal.timeout(TIMEOUT_MS), ...options });
  if (response.ok) return response;
  const body = await response.json().catch(() => null);
  throw Object.assign(new Error(body?.error?.message ?? `The router answered with status ${response.status}.`), { status: response.status });
}

// A cursor may have more digits than a Number holds.
async function get(path, query) {
  const response = await request(withQuery(path, query));
  return JSON.parse((await response.text()).replace(/"next":(\d+)/, '"next":"$1"'));
}

async function getAll(path, query) {
  const pages = [];
  do pages.push(await get(path, { ...query, after: pages.at(-1)?.next ?? 0 }));
  while (+pages.at(-1).next);
  return pages;
}

const sources = new Map();

// A page calls this while it is built, and gets {data, error} as far as they are known. They are loaded again for as long as it
// does so. When only the query changes, the old data stays until the new is in.
function use(path, query, { name = `${place()} ${path}`, every = POLL_MS, load = () => get(path, query), version } = {}) {
  const wanted = JSON.stringify([query, version]), old = sources.get(name);
  if (old?.wanted !== wanted) sources.set(name, { wanted, data: old?.data });
  return Object.assign(sources.get(name), { every, load, isUsed: true });
}

async function reload(name, source) {
  source.isBusy = true;
  const result = await source.load(source.data).then((data) => ({ data, error: "" }),
    ({ status, message }) => ({ status, error: status ? message : "The router does not answer. Trying again…" }));
  if (sources.get(name) !== source) return;
  if (result.status === 401) return useKey(null, result.error);
  if (result.status === 403) sources.get("me").read = 0; // the key's scope has changed
  Object.assign(source, result, { isBusy: false, read: Date.now() });
  render();
}

let timer;

// Loads what is due while the tab is visible.
function poll() {
  let soonest = POLL_MS;
  for (const [name, source] of sources) {
    const left = source.read ? source.read + (source.error ? POLL_MS : source.every) - Date.now() : 0;
    if (source.isBusy || (document.hidden && source.read)) continue;
    if (left > 0) soonest = Math.min(soonest, left);
    else reload(name, source);
  }
  clearTimeout(timer);
  timer = setTimeout(poll, soonest);
}

// Sets state.fleet, and returns why that is not current.
function useFleet(query) {
  const load = async (old) => ({ ...(await get("ui/fleet", query)), since: old?.since ?? Date.now() });
  const source = use("ui/fleet", query, { load }), { data, error } = source;
  const isKnown = data && "age_ms" in data, age_ms = data ? data.age_ms ?? Date.now() - data.since : 0;
  if (isKnown && !data.attention) return `The router ${data.router} runs an older release than this page.`;
  state.lastKnown = age_ms >= STALE_MS && data.last_known;
  if (isKnown) state.fleet = { ...data, place: place() };
  else if (age_ms < POLL_MS) source.every = FIRST_POLL_MS; // the router has only just asked the leader
  return error || (age_ms >= STALE_MS
    && `No leader has answered the router ${data.router}. ${state.fleet || state.lastKnown ? "This is the last known state. " : ""}Running replicas keep serving.`);
}
