// The overview, and what needs attention. The router finds the problems (problems/status_problems.h).

// A problem's title and page, by the noun of its subject, or else by its kind. One about several things has no name.
function aboutProblem({ kind, name, subject }) {
  const page = `${subject.split(/s? /)[0].toLowerCase()}s`;
  if (subject) return [subject, PAGES[page] ? link(page, name ? { [PAGES[page].by]: name } : { sort: "state" }) : link("nodes")];
  return { failed_requests: [`Requests of ${name ?? "no known tenant"}`, link("requests", { tenant: name, model: route().model, only: "failed" })],
    unserved: [`Tenant ${name}`, link("tenants", { name })], quarantine: ["Quarantine", link("models", { model: name })] }[kind] ?? ["Cluster", link("nodes")];
}

const problemsOf = (fleet) => fleet.attention.map((one) => ({ ...one, tone: one.is_critical ? "bad" : "warn" })).sort((a, b) => b.is_critical - a.is_critical);
// Those of the tenants that have failures among these counts.
const failureProblems = (fleet, counts) => problemsOf(fleet).filter(({ kind, name }) => kind === "failed_requests" && counts.some((one) => hasFailed(one) && one.tenant == name));

function problemItem(problem) {
  const [title, href] = aboutProblem(problem), { tone, text, next, is_critical } = problem;
  return item([h("a.link.name", { href }, title), pill(is_critical ? "critical" : "warning", tone), h("small", sentence(text))], command(next));
}

function problemsCard(problems) {
  const shown = route().problems ? problems : problems.slice(0, 6);
  return problems.length > 0 && h(`section.alert.${problems[0].tone}`, card("Needs attention", shown.length < problems.length && unfold("problems", problems.length),
    items(shown.map(problemItem))));
}

function overviewPage(fleet) {
  const ready = sum(fleet.models, readyOf), wanted = sum(fleet.models, (model) => model.wanted), extra = sum(fleet.models, (model) => model.ready) - ready;
  const crashing = fleet.problems.rows.filter((row) => crashOf(row) === "crashing").length, problems = problemsOf(fleet);
  return [{ badge: problems.length ? pill(plural(problems.length, "problem"), problems[0].tone) : pill("healthy") },
    stats(["Replicas ready", `${count(ready)}/${count(wanted)}`, crashing ? `${crashing} crashing` : joined(plural(fleet.models.length, "model"), extra && `${extra} extra`), crashing ? "bad" : ready < wanted ? "warn" : ""],
      ["Nodes up", `${count(nodesWith(fleet, "si"))}/${count(fleet.node_map.length)}`,
        fleet.devices ? `${count(fleet.devices_used)} of ${plural(fleet.devices, "GPU")} in use` : plural(fleet.cores, "core"), nodesWith(fleet, "f") ? "warn" : ""],
      ...requestStats(fleet.counts.filter((one) => one.tenant || !hasFailed(one) || one.status >= 500)),
      ["Tokens per second", count(sum(fleet.models, (model) => model.tokens_per_s)), plural(sum(fleet.models, (model) => model.requests), "open request")],
      waitStat(fleet.latency.minute), latencyStat(fleet.latency.minute)),
    problemsCard(problems),
    latencyCharts(fleet),
    fleet.models.length ? card("Models", fleet.models.length > 8 && more(`All ${count(fleet.models.length)} models`, link("models")), grid(MODEL_COLUMNS, modelsOf(fleet).slice(0, 8))) : noModels(),
    decisions(fleet),
    nodeMap(fleet, more("All nodes", link("nodes"))),
    eventsCard()];
}
