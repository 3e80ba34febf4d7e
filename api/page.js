// The page of `shoal api`: a person's keys, a lead's team, an admin's tenants and people, and costs. The build puts the console's
// parts before it. The provider's token stays in the tab's session storage, and a secret only on the screen.
//
// A page loads its data, and returns the function that builds it. So filtering and sorting ask the service nothing.

let me = null, secret = null, editing = null, pasted = "", trouble = "", notice = "", build = () => [], turns = 0;
let month = new Date().toISOString().slice(0, 7), typed = {}, filters = {};
const route = () => filters; // of listCard

async function call(method, path, body, headers = {}) {
  const token = sessionStorage.getItem("token");
  const response = await fetch(`v1/${path}`, { method, body: body && JSON.stringify(body), headers: { ...headers, ...(token && { authorization: `Bearer ${token}` }) } });
  if (response.status === 401) {
    if (me) sessionStorage.setItem("draft", JSON.stringify({ person: me.person, hash: location.hash, editing, typed }));
    signOut();
  }
  if (!response.ok) throw new Error((await response.json()).error.message);
  notice ||= sentence(response.headers.get("x-shoal-warning"));
  return response;
}
const ask = async (...request) => (await call(...request)).json();

async function list(path, after = "") {
  const page = await ask("GET", `${path}?limit=1000&after=${encodeURIComponent(after)}`);
  return page.next ? [...page.data, ...(await list(path, page.next))] : page.data;
}

function signOut() {
  sessionStorage.removeItem("token");
  me = secret = null;
}

function render() {
  const focused = document.activeElement;
  document.getElementById("app").replaceChildren(me ? frame(build()) : gate());
  if (focused?.type !== "search") return;
  document.getElementById(focused.id)?.focus();
  document.getElementById(focused.id)?.setSelectionRange(focused.selectionStart, focused.selectionEnd);
}

// Does something, and shows the page as it is then.
async function act(action) {
  const turn = ++turns, failed = (error) => void (trouble = error.message);
  trouble = notice = "";
  await (async () => action())().catch(failed);
  const loaded = me && (await pageShown().load().catch(failed));
  if (turn !== turns) return;
  build = loaded ?? (() => []);
  render();
}

// ---- parts

const on = (element, event, action) => (element.addEventListener(event, (happened) => (happened.preventDefault(), act(() => action(element)))), element);
const button = (text, action, kind = "more") => on(h(`button.${kind}`, { type: "button" }, text), "click", action);
const asking = (question, action) => () => confirm(question) && action();
const brand = () => h(".brand", h("img", { src: "page.svg", alt: "", width: 28, height: 28 }), "shoal");
const day = (time) => time?.slice(0, 10);
const words = (text) => text.split(",").map((one) => one.trim()).filter(Boolean);
const tenantPath = (name) => `tenants/${encodeURIComponent(name)}`;
const loginCommand = () => `shoal login ${(location.origin + location.pathname).replace(/\/$/, "")}`;
const amount = (text) => text != null && money(+text);
const used = (spent = 0, limit = null) => limit != null && shareMeter(+limit ? Math.min(1, spent / limit) : 1);
const amountColumn = (heading, of) => [`#${heading}`, (row) => amount(of(row)), (row) => +(of(row) ?? 0)];
const textColumn = (heading, of) => [heading, of, of];
const USAGE = [...[["Requests", "requests"], ["Input tokens", "input_tokens"], ["Output tokens", "output_tokens"]].map(([heading, name]) => [`#${heading}`, (row) => count(row[name]), (row) => row[name]]),
  amountColumn("Amount", (row) => row.amount ?? 0)];
const block = (name, person) => button("Block", asking(`${name} will lose all keys, and can't sign in.`, () => call("PUT", `blocks/${encodeURIComponent(person)}`)));

const secretCard = () => card(`The secret of ${secret.label ?? secret.id}`,
  h("a.button.primary", { href: `${me.router_url}/ui#key=${secret.secret}`, target: "_blank", rel: "noopener" }, "Try it in the console"),
  h(".body", codeBlock(`export OPENAI_BASE_URL=${me.router_url}/v1\nexport OPENAI_API_KEY=${secret.secret}`, "It is shown only now.")));

const edit = (path) => button("Edit", async () => {
  const response = await call("GET", path);
  [editing, typed] = [{ path, tag: response.headers.get("etag"), item: await response.json() }, {}];
  scrollTo(0, 0);
});

// fields: [name, label, its value in an item, placeholder]. A change fails if somebody else has made one meanwhile.
function editor(noun, folder, fields, bodyOf) {
  const item = editing?.item, all = item ? fields : [["name", "Name"], ...fields];
  const form = h("form.form", all.map(([name, label, valueOf, placeholder]) => h("label", label, h("input", { name, placeholder, required: name === "name", value: typed[name] ?? (item && valueOf(item)) }))),
    h("button.button.primary", item ? "Save" : "Create"));
  return card(item ? `Change ${item.name ?? item.label ?? item.id}` : `New ${noun}`, item && button("Cancel", () => ([editing, typed] = [null, {}])), on(form, "submit", async () => {
    typed = Object.fromEntries(new FormData(form));
    const made = await ask("PUT", editing?.path ?? `${folder}/${encodeURIComponent(typed.name)}`, { ...item, ...bodyOf(typed, item) }, item ? { "if-match": editing.tag } : { "if-none-match": "*" });
    [secret, editing, typed] = [made.secret && made, null, {}];
  }));
}

// ---- pages

function budgetFact({ kind, model, spent, limit }) {
  const ofTokens = kind.startsWith("tokens"), written = ofTokens ? count : money, period = { day: "Daily", month: "Monthly", total: "Total" }[kind.replace("tokens_", "")];
  return [joined(`${period} ${ofTokens ? "tokens" : "budget"}`, model), [h("", `${written(+spent)} of ${written(+limit)}`), used(spent, limit)]];
}

function membershipCards({ name, key, expires, budgets, models }, costs, i) {
  const make = async () => (secret = await ask("POST", `${tenantPath(name)}/my-key`));
  const usage = Map.groupBy(costs.rows, (row) => row.alias ?? row.model), columns = ["requests", "input_tokens", "output_tokens", "amount"];
  const rows = [...new Set([...models, ...usage.keys()])].map((model) => ({ model, ...Object.fromEntries(columns.map((one) => [one, sum(usage.get(model) ?? [], (row) => +row[one])])) }));
  const body = JSON.stringify({ model: models[0] ?? "MODEL", messages: [{ role: "user", content: "Hello" }] });
  const example = `curl ${me.router_url}/v1/chat/completions -H "Authorization: Bearer $OPENAI_API_KEY" \\\n  -H 'Content-Type: application/json' -d ${word(body)}`;
  return [card(name, key ? button("Rotate", asking("Your present secret will stop working.", make), "button") : button("Get my key", make, "button.primary"),
    h(".body", h("p.soft", key ? `Your key ${key} is valid until ${day(expires)}. Signing in extends it.` : "You have no key in this tenant yet."),
      facts(["Spent this month", amount(costs.total.amount)], ...budgets.map(budgetFact), ["Address", `${me.router_url}/v1`]),
      codeBlock(example, "With your key in OPENAI_API_KEY"))),
  listCard(`Your models in ${name}`, [textColumn("Model", (row) => row.model), ...USAGE], { id: `models${i}`, rows, length: 10, hint: rows.length > 10 && "Filter", text: (row) => [row.model], note: "Usage is that of this month." })];
}

async function keysPage() {
  me = await ask("GET", "me");
  const costs = await Promise.all(me.tenants.map(({ name }) => ask("GET", `${tenantPath(name)}/my-costs?by=model,alias`).catch((error) => ((trouble = error.message), { rows: [], total: {} }))));
  const none = me.groups.length ? `None of your groups belongs to a tenant. Ask an admin. They are: ${me.groups.join(", ")}` : "Your provider names no groups for you. Ask an admin.";
  return () => [me.suspended.map((name) => banner(`Your key in ${name} is suspended until you are a member again.`)),
    costs.length ? me.tenants.map((one, i) => membershipCards(one, costs[i], i)) : h(".card.empty", none)];
}

async function teamPage(name) {
  const path = tenantPath(name), [tenant, keys, costs] = await Promise.all([ask("GET", path), list(`${path}/keys`), ask("GET", `${path}/costs`)]);
  const spent = new Map(costs.rows.map((row) => [row.key, row.amount])), called = (key) => key.label ?? key.id;
  const kindOf = (key) => (key.claims ? "job" : { person: "person", members: "shared", api: "service", operator: "operators'" }[key.origin]);
  const actions = (key) => {
    const at = `${path}/keys/${key.id}`, isService = !key.person && key.origin !== "members";
    const mayRevoke = isService && (me.admin || (!key.claims && key.tier === "default" && key.scope === "models")), isMine = mayRevoke && (me.admin || key.origin === "api");
    return h(".tools", (isMine || (me.admin && key.person)) && edit(at),
      isMine && !key.claims && button("Rotate", asking(`The secret of ${called(key)} will stop working in 24 hours.`, async () => (secret = await ask("POST", `${at}/rotate`)))),
      (mayRevoke || key.person) && button("Revoke", asking(`${called(key)} will stop working.`, () => call("DELETE", at))), me.admin && key.person && block(called(key), key.person));
  };
  const fields = [["month", "Monthly budget", (key) => key.budget.month, "none"], ["models", "Models", (key) => key.models.join(", "), "all"], ["expires", "Expires", (key) => key.expires, "YYYY-MM-DD"]];
  const bodyOf = (values, key) => ({ budget: { ...key?.budget, month: values.month || null }, ...(!key?.person && { models: words(values.models).length > 0 ? words(values.models) : null, expires: values.expires || null }) });
  keys.sort((a, b) => compare(a.label, b.label));
  return () => [stats(["Spent this month", amount(costs.total.amount), used(costs.total.amount, tenant.budget.month)], ["Monthly cap", amount(tenant.budget.month) || "none"], ["Each person's cap", amount(tenant.each_person.budget.month) || "none"]),
    editor("service key", `${path}/keys`, editing?.item.person ? [fields[0].with(3, "each person's")] : fields, bodyOf),
    listCard("Keys", [["Key", (key) => [h("b", called(key)), h("small.id", { title: key.made_by && `Made by ${key.made_by}` }, key.id)], called], ["Kind", (key) => (key.state === "suspended" ? pill(key.state) : kindOf(key)), kindOf],
      ["Models", (key) => key.models.join(", ") || "all"], textColumn("Expires", (key) => day(key.expires) ?? "never"), amountColumn("Spent", (key) => spent.get(key.id)), amountColumn("Budget", (key) => key.budget.month),
      ["Used", (key) => used(spent.get(key.id), key.budget.month)], ["Actions", actions]], { rows: keys, hint: "Filter by name, ID or kind", text: (key) => [key.label, key.id, kindOf(key), key.state, key.made_by] })];
}

async function tenantsPage() {
  const tenants = await list("tenants"), group = `${me.person.split("/")[0]}/GROUP`;
  const fields = [["members", "Members", (one) => one.members.join(", "), group], ["leads", "Leads", (one) => one.leads.join(", "), group],
    ["month", "Monthly cap", (one) => one.budget.month, "none"], ["each", "Each person's cap", (one) => one.each_person.budget.month, "none"]];
  const groups = (text, before) => (text === before?.join(", ") ? before : words(text)); // a group's name may have commas
  return () => [editor("tenant", "tenants", fields, (values, one) => ({ members: groups(values.members, one?.members), leads: groups(values.leads, one?.leads), budget: { ...one?.budget, month: values.month || null },
    each_person: { ...one?.each_person, budget: { ...one?.each_person.budget, month: values.each || null } } })),
  listCard("Tenants", [["Tenant", (one) => [h("a.link", { href: `#${tenantPath(one.name)}` }, one.name), one.origin === "operator" && h("small", "operators'")], (one) => one.name],
    ...fields.map(([, label, valueOf], i) => (i < 2 ? textColumn : amountColumn)(label, valueOf)),
    ["Actions", (one) => h(".tools", edit(tenantPath(one.name)), button("Remove", asking(`${one.name} and all its keys will be removed.`, () => call("DELETE", tenantPath(one.name)))))]],
  { rows: tenants, hint: "Filter by name or group", text: (one) => [one.name, ...one.members, ...one.leads] })];
}

async function peoplePage() {
  const rows = (await ask("GET", "people")).data.sort((a, b) => compare(a.name, b.name));
  const stateOf = (one) => (one.blocked ? "blocked" : one.suspended ? "suspended" : one.key ? "active" : "no key");
  return () => listCard("People", [["Person", (one) => [h("b", one.name), h("small.id", one.person)], (one) => one.name],
    ["Tenant", (one) => one.tenant && h("a.link", { href: `#${tenantPath(one.tenant)}` }, one.tenant), (one) => one.tenant],
    ["State", (one) => (one.key || one.blocked ? pill(stateOf(one)) : pill(stateOf(one), "plain")), stateOf], textColumn("Expires", (one) => day(one.expires)),
    ["Actions", (one) => (one.blocked ? button("Unblock", () => call("DELETE", `blocks/${encodeURIComponent(one.person)}`)) : block(one.name, one.person))]],
  { rows, hint: "Find a person", text: (one) => [one.name, one.person, one.tenant, stateOf(one)] });
}

async function costsPage() {
  const [costs, teams] = await Promise.all([ask("GET", `costs?month=${month}`), ask("GET", `costs?month=${month}&by=tenant`)]);
  const download = async () => h("a", { href: URL.createObjectURL(await (await call("GET", `costs.csv?month=${month}&by=tenant,key,model`)).blob()), download: `shoal-${month}.csv` }).click();
  const choose = ({ value }) => /^2\d{3}-(0[1-9]|1[0-2])$/.test(value) && (month = value), tenant = textColumn("Tenant", (row) => row.tenant);
  return () => [stats(...USAGE.map(([heading, cell]) => [heading.slice(1), cell(costs.total)])),
    listCard("By tenant", [tenant, ...USAGE], { id: "teams", rows: teams.rows, length: 10, tools: [on(h("input", { type: "month", value: month, "aria-label": "Month" }), "change", choose), button("Download CSV", download, "button")] }),
    listCard("By key", [tenant, textColumn("Key", (row) => row.label ?? row.key), ...USAGE], { rows: costs.rows, hint: "Filter by tenant or person", text: (row) => [row.tenant, row.label, row.key] })];
}

const team = (name) => ({ hash: `#${tenantPath(name)}`, title: `Team ${name}`, load: () => teamPage(name) });
const pages = () => [(me.tenants.length || !(me.admin || me.finance)) && { hash: "#keys", title: "My keys", load: keysPage }, ...me.tenants.filter((one) => one.lead).map((one) => team(one.name)),
  me.admin && { hash: "#tenants", title: "Tenants", load: tenantsPage }, me.admin && { hash: "#people", title: "People", load: peoplePage },
  (me.admin || me.finance) && { hash: "#costs", title: "Costs", load: costsPage }].filter(Boolean);
const pageShown = () => (location.hash.startsWith("#tenants/") ? team(decodeURIComponent(location.hash.slice(9))) : pages().find((page) => page.hash === location.hash) ?? pages()[0]);

const frame = (content) => h(".frame",
  h("aside", brand(), h("nav", pages().map(({ hash, title }) => h("a", { href: hash, "aria-current": hash === pageShown().hash && "page" }, title)), h("a", { href: `${me.router_url}/ui` }, "Console")),
    h(".account", h("", h("b", { title: me.name }, me.name)), button("Sign out", signOut, "tool"))),
  h("main", h("header", h("h1", pageShown().title)), trouble && h(".banner.bad", { role: "alert" }, trouble), banner(notice), secret && secretCard(), content));

function gate() {
  if (pasted) return h(".card.gate", brand(), h("p.soft", "Paste this into your own shoal login. Whoever else asks for it would be signed in as you."), codeBlock(pasted, "Code"));
  return h(".card.gate", brand(), h("p.soft", sessionStorage.getItem("draft") ? "Sign in again to go on where you were." : "Get your own API key with your company account."), trouble && h("p.toned.bad", { role: "alert" }, trouble),
    button("Sign in", async () => {
      const flow = await ask("POST", "sign-in/browser");
      sessionStorage.setItem("verifier", flow.verifier);
      location.assign(flow.url);
    }, "button.primary"), h("small", "In a terminal: ", h("code", loginCommand())));
}

// ---- what people do

addEventListener("hashchange", () => act(() => ([secret, editing, typed, filters] = [null, null, {}, {}])));
addEventListener("input", ({ target }) => {
  if (target.form) typed[target.name] = target.value;
  if (target.type !== "search") return;
  Object.assign(filters, { [target.id]: target.value, [target.id.replace(/find$/, "from")]: 0 });
  render();
});
addEventListener("click", ({ target }) => {
  const { click, to } = target.closest("[data-click]")?.dataset ?? {};
  if (click === "copy") copyCode(target);
  if (click !== "go") return;
  Object.assign(filters, JSON.parse(to));
  render();
});

// A sign-in that this tab did not begin is that of `shoal login`.
act(async () => {
  const query = Object.fromEntries(new URLSearchParams(location.search)), verifier = sessionStorage.getItem("verifier");
  history.replaceState(null, "", location.pathname + location.hash);
  sessionStorage.removeItem("verifier");
  if (query.error) throw new Error(`The provider refused: ${verifier ? joined(query.error, query.error_description) : query.error.match(/^\w*/)[0]}`);
  if (query.code && !verifier) return (pasted = `code=${encodeURIComponent(query.code)}&state=${encodeURIComponent(query.state)}`);
  if (query.code) sessionStorage.setItem("token", (await ask("POST", "sign-in/token", { code: query.code, state: query.state, verifier })).token);
  if (!sessionStorage.getItem("token")) return;
  me = await ask("POST", "me/renew");
  const draft = JSON.parse(sessionStorage.getItem("draft"));
  sessionStorage.removeItem("draft");
  if (draft?.person !== me.person) return;
  ({ editing, typed } = draft);
  history.replaceState(null, "", location.pathname + draft.hash);
});
