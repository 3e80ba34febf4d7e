// Recent requests of all routers, and one request's story.

const endOf = ({ status, code }) => `${status} ${code ?? (status === 499 ? "client left" : "")}`.trim();
const statusPill = (one) => (!one.status ? pill("open") : pill(`${one.status}`, one.status >= 500 ? "bad" : hasFailed(one) ? "warn" : one.status === 499 ? "plain" : "good"));
const failedLink = (counts, filter) => failures(counts) > 0 && h(`a.link.toned.${toneOfCounts(counts)}`, { href: link("requests", { ...filter, only: "failed" }) }, count(failures(counts)));

const requestStats = (counts, filter) => [
  ["Requests", h("a", { href: link("requests", filter) }, count(total(counts))), "in the last 5 minutes"],
  ["Failed", failedLink(counts, filter) || "0", total(counts) ? `${percent(failures(counts) / total(counts))} of them` : "", toneOfCounts(counts)]];

function useRequests(query, every) {
  const { data, error } = use("ui/requests", query, { every }), parts = data?.parts ?? [], silent = data ? data.routers - parts.length : 0;
  return { rows: data && parts.flatMap((part) => part.requests ?? []).sort((a, b) => b.came_us - a.came_us), hasMore: parts.some((part) => part.has_more),
    error: error || (silent > 0 && `${silent} of ${plural(data.routers, "router")} did not answer, so requests may be missing.`) };
}

function endsCard(counts) {
  const ends = ranked(counts, endOf, total), colorOf = ([one]) => `--color:var(--${one.status >= 500 ? "bad" : hasFailed(one) ? "c2" : one.status === 499 ? "c5" : one.code ? "c1" : "c4"})`;
  return ends.length > 0 && card(`${plural(total(counts), "request")} in the last 5 minutes`, null, h(".body",
    h(".shares", ends.map(([end, rows]) => h("i", { title: end, style: `${colorOf(rows)};flex:${total(rows)}` }))),
    h("ul.legend", ends.map(([end, rows]) => h("li", h("i", { style: colorOf(rows) }), `${end} `, h("b", `× ${count(total(rows))}`))))));
}

function requestsPage(fleet) {
  const { tenant, model, only, paused, find } = route();
  const { rows, hasMore, error } = useRequests({ tenant, model, only: ["failed", "slow"].indexOf(only) + 1 }, paused ? Infinity : 2 * POLL_MS);
  const narrow = (name, value) => value && h("a.link", { href: linkHere({ [name]: value, from: 0 }), title: `Only this ${name}` }, value);
  return [banner(error),
    fleet && endsCard(fleet.counts.filter((one) => (!tenant || one.tenant === tenant) && (!model || one.model === model))),
    listCard("Latest", [
      ["Request", (one) => [h("a.link.id", { href: link("requests", { id: one.id }) }, one.id), h("small", when(one.came_us / 1e6), one.path && ` · ${one.path.replace(/^\/v1\//, "")}`)], (one) => one.came_us],
      ["Status", statusPill, (one) => -one.status],
      seesFleet() && ["Tenant", (one) => [narrow("tenant", one.tenant), h("small", one.key)], (one) => one.tenant],
      ["Model", (one) => narrow("model", one.model), (one) => one.model],
      ["~Result", (one) => [one.code && h("code", one.code), one.reason && h("small.brief", prose(one.reason)), !hasFailed(one) && one.prompt_tokens
        && h("small", joined(`${count(one.prompt_tokens)} in, ${count(one.output_tokens)} out`, one.failovers && plural(one.failovers, "failover")))]],
      ["#TTFT", (one) => one.ttft_us && toned(micros(one.ttft_us), one.is_slow ? "warn" : ""), (one) => one.ttft_us],
      ["#Total", (one) => one.total_us && micros(one.total_us), (one) => one.total_us]],
    { rows, hint: "Filter, or paste a request ID", text: (one) => [one.id, endOf(one), one.tenant, one.key, one.user, one.model, one.path, one.reason], none: "No router remembers such a request.",
      tools: [chip("tenant"), chip("model"), choice("only", ["", "All"], ["failed", "Failed"], ["slow", "Slow"]), choice("paused", ["", "Live"], ["1", "Paused"])],
      note: find ? more(`Look up the ID “${find}” on all routers`, link("requests", { id: find.trim() })) : hasMore && "These are each router's newest. To go further back, narrow the list." })];
}

function timeline({ waits = [], ttft_us, total_us }) {
  const phases = [...waits, ttft_us && { at: "decode", took_us: total_us - ttft_us }].filter((phase) => phase?.took_us);
  let began = 0;
  return phases.length > 0 && card("Where the time went", null, h("ol.timeline", phases.map(({ at, took_us }) => {
    const style = `left:${(99 * began) / total_us}%;width:${(99 * took_us) / total_us}%;--color:var(--c${at === "decode" ? 0 : ["prefill", "engine"].includes(at) ? 1 : 2})`;
    began += took_us;
    return h("li", h("span", at), h("", h("i", { style })), h("span.number", micros(took_us)));
  })));
}

const story = (one) => [
  banner((one.gate || one.reason) && [one.gate && h("b", `Refused at the ${one.gate} gate. `), prose(one.reason ?? "")], hasFailed(one) ? "bad" : "warn"),
  stats(["Status", one.status ?? "open", one.code, hasFailed(one) ? "bad" : ""],
    ["Time to first token", micros(one.ttft_us), one.is_slow && "missed its target", one.is_slow ? "warn" : ""], ["Total", micros(one.total_us),
      joined(plural(one.failovers, "failover"), one.paused_us && `paused ${micros(one.paused_us)} for others`)],
    ["Prompt tokens", count(one.prompt_tokens), `${count(one.cached_tokens)} cached`], ["Output tokens", count(one.output_tokens)], ["Cost", money((one.cost ?? 0) / MONEY_UNIT)]),
  h(".columns", card("Details", null, facts(["Arrived", `${utc(one.came_us / 1e6, 23)} UTC`], ["Path", one.path], ["Model", modelLink(one.model)],
    ["Tenant", tenantLink(one.tenant)], ["Key", one.key], ["User", one.user], ["Router", one.router],
    ["Wait for a slot", micros(one.wait_us)], ["Longest gap", one.gap_us && `${micros(one.gap_us)} (${one.gap_cause})`])), timeline(one)),
  one.attempts && card("Attempts", null, table(["Replica", "#After", "~Why this one", "~Why it left"],
    one.attempts.map((attempt) => [replicaLink(attempt.replica), millis((attempt.at_us ?? 0) / 1000), attempt.chosen, attempt.left])))];

// Clients choose IDs, so a retry may have the same one.
function requestPage(_, id) {
  const { rows, error } = useRequests({ name: id }, SLOW_POLL_MS);
  if (!rows) return waiting({ error });
  return [banner(error), rows.length > 1 && banner(`${rows.length} requests have this ID. Here are the last ${Math.min(rows.length, 5)}, newest first.`),
    rows.length ? rows.slice(0, 5).map(story) : h(".card", empty("No router remembers this request. They keep only recent ones, until they restart.")),
    seesFleet() && commands(`shoal requests ${word(id)}`)];
}
