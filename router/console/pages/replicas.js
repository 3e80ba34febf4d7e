// All replicas, and one.

const CRASH_S = 600; // STATUS_CRASH_S

const crashOf = ({ life }) => life?.restarts && now() - life.last_exit_s < CRASH_S && (life.restarts > 1 ? "crashing" : "crashed");
const lastExit = ({ life }) => life?.restarts && sentence(`${plural(life.restarts, "restart")}, the last ${ago(life.last_exit_s)}: ${life.last_exit ?? "no reason is known"}`);
const replicaPill = (row) => pill(row.state !== "ready" || crashOf(row) !== "crashing" ? row.state : "crashing");
const troubleOf = (row) => [!(crashOf(row) && row.reason === row.life.last_exit) && sentence(row.reason), crashOf(row) && lastExit(row),
  row.pull_trouble && sentence(`KV transfer: ${row.pull_trouble}`)].filter(Boolean).join("");
const gpusOf = ({ devices = 0 }) => [...Array(16).keys()].filter((i) => (devices >> i) & 1);

const REPLICA_COLUMNS = [
  ["Replica", (row) => [h("a.link", { href: link("replicas", { name: row.name.replace(/ stage \d+$/, "") }) }, row.name), h("small", row.detail), h("small", troubleOf(row))], "name"],
  ["State", replicaPill, "state"],
  ["Node", (row) => nodeLink(row.node), "node"],
  ["KV cache", ({ has_load, kv_permille = 0 }) => has_load && meter(kv_permille / 1000, percent(kv_permille / 1000)), "kv"],
  ["#Requests", (row) => row.has_load && count(row.requests), "requests"],
  ["#Tokens/s", (row) => row.has_load && count(row.tokens_per_s), "speed"],
  ["#Restarts", (row) => row.life?.restarts && toned(count(row.life.restarts), crashOf(row) ? "bad" : ""), "restarts"],
  ["#Age", ({ life }) => life?.created_s && span(now() - life.created_s), "age"]];

const replicasCard = (page) => listCard("Replicas", REPLICA_COLUMNS, { page, hint: "Filter by name, node or state" });
// In place of a page that was opened while no leader answers.
const lastKnownCard = (rows) => listCard("Replicas", [["Replica", (row) => row.name], ["State", replicaPill], ["Node", (row) => row.node]],
  { rows, hint: "Filter by name, node or state", text: Object.values, note: "From this router's view of the cluster. Everything else needs a leader." });

function replicaPage(fleet, name) {
  const [row, ...stages] = fleet.replicas.rows;
  if (!row) return [h(".card", empty("There is no such replica now.")), eventsCard(name)];
  const { restarts = 0, created_s, last_exit_s, last_exit } = row.life ?? {}, load = (text) => (row.has_load ? text : "–");
  const where = (one) => h("", nodeLink(one.node), one.devices && ` · GPU ${gpusOf(one).join(", ")}`, one.memory_bytes && ` · ${size(one.memory_bytes)}`);
  return [{ badge: replicaPill(row) },
    banner(troubleOf(row), crashOf(row) || toneOf(row.state) === "bad" ? "bad" : "warn"),
    stats(["Restarts", count(restarts), restarts ? `last ${ago(last_exit_s)}` : "it has never crashed", crashOf(row) ? "bad" : ""],
      ["Age", created_s ? span(now() - created_s) : "–", row.loaded_ms && `loaded in ${millis(row.loaded_ms)}`],
      ["Tokens per second", load(count(row.tokens_per_s)), plural(row.requests, "open request")],
      ["KV cache", load(percent((row.kv_permille ?? 0) / 1000)), "held by open requests"],
      ["KV transfer", short(row.pulled_tokens), "tokens from other replicas", row.pull_trouble ? "warn" : ""]),
    commands(`shoal logs ${word(name)} -f`, restarts && `shoal logs ${word(name)} --previous`, row.node && `shoal node drain ${word(row.node)}`),
    card("Details", null, facts(["Model", modelLink(row.model)], ["Runs on", fleet.placements.length ? fleet.placements.map(where) : nodeLink(row.node)],
      ["Address", row.address], ["Layout", row.detail], ["Kernels", row.kernels], ["Fabric", row.fabric],
      ["Files", row.files_bytes && meter(row.files_done / row.files_bytes, `${size(row.files_done)} of ${size(row.files_bytes)}`)], ["Last exit", last_exit])),
    stages.length > 0 && card("Stages", null, grid(REPLICA_COLUMNS.slice(0, 3), stages)),
    eventsCard(name)];
}
