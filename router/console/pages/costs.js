// Usage, spending and budgets.

const COSTS_MS = 15000;
const RANGES = { 24: "24 hours", 168: "7 days", 720: "30 days" };
const hoursShown = () => (Object.hasOwn(RANGES, route().hours) ? +route().hours : 24);
const barHours = (hours) => (hours > 24 ? 24 : 1);
const cost = (rows) => sum(rows, (row) => row.amount) / MONEY_UNIT;
const tokens = (rows) => sum(rows, (row) => (row.input_tokens ?? 0) + (row.output_tokens ?? 0));
const nodeHours = (rows) => sum(rows, (row) => row.node_us) / 3.6e9;

// groups: [name, rows, color]. Without prices, `otherwise` is measured.
function costChart({ from, hours }, titles, groups, otherwise) {
  const size = barHours(hours), hasPrices = groups.some(([, rows]) => cost(rows) > 0);
  const labels = Array.from({ length: hours / size }, (_, i) => utc((from + i * size) * 3600).slice(0, size > 1 ? 10 : 16));
  const lines = groups.map(([name, rows, color]) => {
    const bars = Map.groupBy(rows, (row) => Math.floor((row.hour - from) / size));
    return { name, color, values: labels.map((_, i) => (hasPrices ? cost : otherwise)(bars.get(i) ?? [])) };
  });
  return chart(titles[+hasPrices], { lines, labels, ends: [labels[0], `${labels.at(-1)} UTC`], format: hasPrices ? money : short, tick: short, hasBars: true, quiet: "No usage in this time" });
}

function usageCard(title, field, groups) {
  const total = sum(groups, ([, rows]) => cost(rows));
  const pins = groups.some(([, rows]) => rows.some((row) => row.pinned_token_hours));
  return card(title, groups.length > PAGE_ROWS && command(`shoal cost --by ${field}`), !groups.length ? empty("No usage in this time.")
    : table([capital(field), "#Requests", "#Input tokens", "#Cached", "#Output tokens", ...(pins ? ["#Pinned token-hours"] : []), "#Cost", "Share"],
      groups.slice(0, PAGE_ROWS).map(([name, rows]) => [(field === "model" ? modelLink : tenantLink)(name) || "(others)",
        ...["requests", "input_tokens", "cached_tokens", "output_tokens", ...(pins ? ["pinned_token_hours"] : [])].map((column) => short(sum(rows, (row) => row[column]))),
        money(cost(rows)), total > 0 && meter(cost(rows) / total, percent(cost(rows) / total))])));
}

const BUDGETS = ["day", "month", "total", "tokens-day", "tokens-month", "tokens-total"]; // enum budget_kind

const ownerOf = (budget) => budget.holder ?? budget.owner;
const shareOf = ({ spent = 0, limit }) => (limit ? spent / limit : 1);
const byUse = (a, b) => shareOf(b) - shareOf(a);
const budgetMeter = (budget) => shareMeter(shareOf(budget));

function budgetsCard(budgets, keys = []) {
  const row = (budget) => {
    const { kind = 0, model, spent = 0, limit = 0 } = budget, [, whose, name] = ownerOf(budget).match(/^(\w+)\/(.*)$/s);
    const label = whose === "key" ? keys.find((key) => key.id === name)?.label : null;
    const amount = (n) => (kind < 3 ? money(n / MONEY_UNIT) : short(n));
    return [[whose === "tenant" ? tenantLink(name) : h(label ? "b" : "b.id", label ?? name), h("small", whose, label && ` ${name}`, model && `, on ${model}`)], BUDGETS[kind], amount(spent), amount(limit), budgetMeter(budget),
      ...(seesFleet() ? [command(`shoal budget set --${whose} ${word(name)}${model ? ` --model ${word(model)}` : ""} --${BUDGETS[kind]} AMOUNT`)] : [])];
  };
  return card("Budgets", null, !budgets.length ? empty("No budgets are set.")
    : table(["Owner", "Budget", "#Spent", "#Limit", "Used", ...(seesFleet() ? ["Change it"] : [])], budgets.toSorted(byUse).map(row)));
}

const costsBanner = ({ error, data }) => banner(error || (data?.missing && `Some usage can't be read: ${data.missing}`));

function costsPage(fleet) {
  const source = useCosts(hoursShown()), costs = source.data;
  if (!costs) return waiting(source);
  const { tenants: used, nodes } = costs, measure = cost(used) > 0 ? cost : tokens;
  const field = seesFleet() ? "tenant" : "model", groups = ranked(used, (row) => row[field], measure);
  const lines = groups.slice(0, 5).map(([name, rows], i) => [name || "(others)", rows, i]);
  if (groups.length > 5) lines.push([`${count(groups.length - 5)} more`, groups.slice(5).flatMap(([, rows]) => rows), 5]);
  const spending = costChart(costs, [`Tokens by ${field}`, `Spending by ${field}`], lines, tokens);
  const common = [["Spent", money(cost(used)), seesFleet() ? `by ${plural(groups.length, "tenant")}` : "with this key"],
    ["Tokens", short(tokens(used)), plural(sum(used, (row) => row.requests), "request")]];
  if (!seesFleet()) return [banner(source.error), stats(...common), spending, usageCard("Models", "model", groups)];
  const idle = nodes.filter((row) => !row.model || row.key), busy = nodes.filter((row) => row.model && !row.key);
  return [
    costsBanner(source),
    stats(...common, ["Cost of nodes", money(cost(nodes)), `${short(nodeHours(nodes))} node hours`],
      ["Idle cost", money(cost(idle)), nodes.length ? `idle ${percent(nodeHours(idle) / nodeHours(nodes))} of the time` : "no node has reported yet"]),
    h(".columns", spending, costChart(costs, ["Node hours, busy and idle", "Cost of nodes, busy and idle"], [["busy", busy, 0], ["idle", idle, 5]], nodeHours)),
    fleet && budgetsCard(fleet.budgets, use("ui/tenants", {}, { every: COSTS_MS }).data?.keys),
    usageCard("Tenants", "tenant", groups),
    usageCard("Models", "model", ranked(used, (row) => row.model, measure)),
    commands("shoal cost --by node", "shoal node set NODE --price 2.10", "shoal node set NODE --power auto")];
}

// After the first time, only the last hours are read again, unless rows were missing. The router adds up the others by bar.
async function loadCosts(hours, tenant, last) {
  const size = barHours(hours), hour = Math.floor(now() / 3600);
  const from = (Math.floor(hour / size) + 1) * size - hours, old = last?.hours === hours && !last.missing ? last : null;
  const since = old ? Math.max(from, old.hour - 1) : from, query = { start_time: since * 3600, tenant: seesFleet() && tenant };
  const merged = (kind, rows) => [...(old?.[kind] ?? []).filter((row) => row.hour >= from && row.hour < since), ...rows];
  const costs = { hours, from, hour };
  if (seesFleet()) {
    query.daily_until = size > 1 && (hour - 1) * 3600;
    const [tenants, nodes] = await Promise.all([getAll("ui/costs", query), tenant ? [] : getAll("ui/costs", { ...query, nodes: 1 })]);
    costs.tenants = merged("tenants", tenants.flatMap((page) => page.rows));
    costs.nodes = merged("nodes", nodes.flatMap((page) => page.rows));
    costs.missing = [...tenants, ...nodes].find((page) => page.missing)?.missing;
  } else {
    const rows = (await getAll("ui/usage", query)).flatMap((page) => page.data);
    costs.tenants = merged("tenants", rows.map((row) => ({ ...row, hour: row.start_time / 3600, amount: row.cost * MONEY_UNIT })));
  }
  return costs;
}

const useCosts = (hours, tenant) => use("costs", { hours }, { every: COSTS_MS, load: (last) => loadCosts(hours, tenant, last) });
