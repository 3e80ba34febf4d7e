// The page of `shoal api`: a person's keys, a lead's team, an admin's tenants, and costs. The build puts the console's h() before it.
// The provider's token stays in the tab's session storage, and a secret only on the screen.

let me = null, secret = null, editing = null, trouble = "", month = new Date().toISOString().slice(0, 7), renders = 0;

async function call(method, path, body, headers = {}) {
  const token = sessionStorage.getItem("token");
  const response = await fetch(`v1/${path}`, { method, body: body && JSON.stringify(body), headers: { ...headers, ...(token && { authorization: `Bearer ${token}` }) } });
  if (response.status === 401) signOut();
  if (!response.ok) throw new Error((await response.json()).error.message);
  return response;
}
const ask = async (...request) => (await call(...request)).json();

async function list(path, after = "") {
  const page = await ask("GET", `${path}?limit=1000&after=${encodeURIComponent(after)}`);
  return page.next ? [...page.data, ...(await list(path, page.next))] : page.data;
}

function signOut() {
  sessionStorage.clear();
  me = secret = null;
}

// Does something, and shows the page as it is then.
async function act(action) {
  const turn = ++renders;
  let content = [];
  const failed = (error) => (trouble = error.message);
  trouble = "";
  await (async () => action())().catch(failed);
  if (me) await pageShown().show().then((parts) => (content = parts), failed);
  if (turn !== renders) return;
  const typed = trouble ? [...document.querySelectorAll("form input")] : [];
  document.getElementById("app").replaceChildren(me ? frame(content) : gate());
  for (const input of typed) document.querySelector(`form [name=${input.name}]`)?.replaceWith(input);
}

// ---- parts

const on = (element, event, action) => (element.addEventListener(event, (happened) => (happened.preventDefault(), act(() => action(element)))), element);
const button = (text, action, kind = "more") => on(h(`button.${kind}`, { type: "button" }, text), "click", action);
const asking = (question, action) => () => confirm(question) && action();
const card = (title, aside, ...content) => h("section.card", h("header", h("h2", title), aside), content);
const brand = () => h(".brand", h("img", { src: "page.svg", alt: "", width: 28, height: 28 }), "shoal");
const day = (time) => time?.slice(0, 10);
const words = (text) => text.split(",").map((word) => word.trim()).filter(Boolean);
const tenantPath = (name) => `tenants/${encodeURIComponent(name)}`;

function table(headings, rows) {
  const cell = (tag, i, ...content) => h(headings[i][0] === "#" ? `${tag}.number` : tag, content), label = (i) => headings[i].replace("#", "");
  return !rows.length ? h(".empty", "There are none.") : h(".scroll", h("table", h("thead", h("tr", headings.map((_, i) => cell("th", i, { scope: "col" }, label(i))))),
    h("tbody", rows.map((row) => h("tr", row.map((content, i) => cell("td", i, { "data-label": label(i) }, content)))))));
}

function secretCard() {
  const text = `export OPENAI_BASE_URL=${me.router_url}/v1\nexport OPENAI_API_KEY=${secret.secret}`;
  return card(`The secret of ${secret.label ?? secret.id}`, h(".tools", button("Copy", () => navigator.clipboard.writeText(text), "button"),
    h("a.button.primary", { href: `${me.router_url}/ui#key=${secret.secret}`, target: "_blank", rel: "noopener" }, "Try it in the console")),
  h(".body", h("p.soft", "It is shown only now."), h(".code", h("pre", h("code", "\n", text)))));
}

const edit = (path) => button("Edit", async () => {
  const response = await call("GET", path);
  editing = { path, tag: response.headers.get("etag"), item: await response.json() };
});

// fields: [name, label, its value in an item, placeholder]. A change fails if somebody else has made one meanwhile.
function editor(noun, folder, fields, bodyOf) {
  const item = editing?.item, all = item ? fields : [["name", "Name"], ...fields];
  const form = h("form.form", all.map(([name, label, valueOf, placeholder]) => h("label", label, h("input", { name, placeholder, required: name === "name", value: item && valueOf(item) }))),
    h("button.button.primary", item ? "Save" : "Create"));
  return card(item ? `Change ${item.name ?? item.label ?? item.id}` : `New ${noun}`, item && button("Cancel", () => (editing = null)), on(form, "submit", async () => {
    const values = Object.fromEntries(new FormData(form));
    const made = await ask("PUT", editing?.path ?? `${folder}/${encodeURIComponent(values.name)}`, { ...item, ...bodyOf(values, item) }, item ? { "if-match": editing.tag } : { "if-none-match": "*" });
    [secret, editing] = [made.secret && made, null];
  }));
}

// ---- pages

async function keysPage() {
  me = await ask("GET", "me");
  if (!me.tenants.length) return h(".card.empty", me.has_groups ? "None of your groups belongs to a tenant. Ask an admin." : "Your provider names no groups for you. Ask an admin.");
  return me.tenants.map(({ name, key, expires }) => {
    const make = async () => (secret = await ask("POST", `${tenantPath(name)}/my-key`));
    return card(name, key ? button("Rotate", asking("Your present secret will stop working.", make), "button") : button("Get my key", make, "button.primary"),
      h("p.body.soft", key ? `Your key ${key} is valid until ${day(expires)}. Each sign-in extends it to 30 days.` : "You have no key in this tenant yet."));
  });
}

async function teamPage(name) {
  const path = tenantPath(name), [tenant, keys, costs] = await Promise.all([ask("GET", path), list(`${path}/keys`), ask("GET", `${path}/costs`)]);
  const spent = new Map(costs.rows.map((row) => [row.key, row.amount]));
  const row = (key) => {
    const at = `${path}/keys/${key.id}`, called = key.label ?? key.id, isService = !key.person && key.origin !== "members";
    const isMine = isService && (me.admin || (!key.claims && key.tier === "default" && key.scope === "models"));
    return [[h("b", called), h("small.id", key.id)], key.person ? "person" : key.claims ? "job" : isService ? "service" : "shared", key.models.join(", ") || "all", day(key.expires) ?? "never", spent.get(key.id), key.budget.month,
      h(".tools", isMine && edit(at), isMine && !key.claims && button("Rotate", asking(`The secret of ${called} will stop working in 24 hours.`, async () => (secret = await ask("POST", `${at}/rotate`)))),
        (isMine || key.person) && button("Revoke", asking(`${called} will stop working.`, () => call("DELETE", at))),
        me.admin && key.person && button("Block", asking(`${called} will lose all keys, and can't sign in.`, () => call("PUT", `blocks/${encodeURIComponent(key.person)}`))))];
  };
  return [h(".card.stats", [["Spent this month", costs.total.amount], ["Monthly cap", tenant.budget.month], ["Each person's cap", tenant.each_person.budget.month]].map(([label, value]) => h("", h("small", label), h("strong", value ?? "none")))),
    editor("service key", `${path}/keys`, [["month", "Monthly budget", (key) => key.budget.month, "none"], ["models", "Models", (key) => key.models.join(", "), "all"], ["expires", "Expires", (key) => key.expires, "YYYY-MM-DD"]],
      (values, key) => ({ budget: { ...key?.budget, month: values.month || null }, models: words(values.models), expires: values.expires || null })),
    card("Keys", null, table(["Key", "Kind", "Models", "Expires", "#Spent", "#Budget", "Actions"], keys.sort((a, b) => (a.label ?? "").localeCompare(b.label ?? "")).map(row)))];
}

async function tenantsPage() {
  const [tenants, blocks] = await Promise.all([list("tenants"), ask("GET", "blocks")]), group = `${me.person.split("/")[0]}/GROUP`;
  const fields = [["members", "Members", (one) => one.members.join(", "), group], ["leads", "Leads", (one) => one.leads.join(", "), group],
    ["month", "Monthly cap", (one) => one.budget.month, "none"], ["each", "Each person's cap", (one) => one.each_person.budget.month, "none"]];
  const groups = (text, before) => (text === before?.join(", ") ? before : words(text)); // a group's name may have commas
  return [editor("tenant", "tenants", fields, (values, one) => ({ members: groups(values.members, one?.members), leads: groups(values.leads, one?.leads), budget: { ...one?.budget, month: values.month || null },
    each_person: { ...one?.each_person, budget: { ...one?.each_person.budget, month: values.each || null } } })),
  card("Tenants", null, table(["Tenant", ...fields.map(([, label]) => label), "Actions"], tenants.map((one) => [h("a.link", { href: `#${tenantPath(one.name)}` }, one.name), ...fields.map(([, , valueOf]) => valueOf(one)),
    h(".tools", edit(tenantPath(one.name)), button("Remove", asking(`${one.name} and all its keys will be removed.`, () => call("DELETE", tenantPath(one.name)))))]))),
  card("Blocked people", null, table(["Person", "Since", "Actions"], blocks.data.map((one) => [[h("b", one.name), h("small.id", one.person)], day(one.since), button("Unblock", () => call("DELETE", `blocks/${encodeURIComponent(one.person)}`))])))];
}

async function costsPage() {
  const costs = await ask("GET", `costs?month=${month}`);
  const download = async () => h("a", { href: URL.createObjectURL(await (await call("GET", `costs.csv?month=${month}&by=tenant,key,model`)).blob()), download: `shoal-${month}.csv` }).click();
  const numbers = (row) => [...[row.requests, row.input_tokens, row.output_tokens].map((count) => count.toLocaleString("en")), row.amount];
  const choose = ({ value }) => /^2\d{3}-(0[1-9]|1[0-2])$/.test(value) && (month = value);
  return card("By tenant and key", h(".tools", on(h("input", { type: "month", value: month, "aria-label": "Month" }), "change", choose), button("Download CSV", download, "button")),
    table(["Tenant", "Key", "#Requests", "#Input tokens", "#Output tokens", "#Amount"], [...costs.rows.map((row) => [row.tenant, row.label ?? row.key, ...numbers(row)]), [h("b", "Total"), " ", ...numbers(costs.total)]]));
}

const team = (name) => ({ hash: `#${tenantPath(name)}`, title: `Team ${name}`, show: () => teamPage(name) });
const pages = () => [(me.tenants.length || !(me.admin || me.finance)) && { hash: "#keys", title: "My keys", show: keysPage }, ...me.tenants.filter((one) => one.lead).map((one) => team(one.name)),
  me.admin && { hash: "#tenants", title: "Tenants", show: tenantsPage }, (me.admin || me.finance) && { hash: "#costs", title: "Costs", show: costsPage }].filter(Boolean);
const pageShown = () => (location.hash.startsWith("#tenants/") ? team(decodeURIComponent(location.hash.slice(9))) : pages().find((page) => page.hash === location.hash) ?? pages()[0]);

const frame = (content) => h(".frame",
  h("aside", brand(), h("nav", pages().map(({ hash, title }) => h("a", { href: hash, "aria-current": hash === pageShown().hash && "page" }, title))), h(".account", h("", h("b", { title: me.name }, me.name)), button("Sign out", signOut, "tool"))),
  h("main", h("header", h("h1", pageShown().title)), trouble && h(".banner.bad", { role: "alert" }, trouble), secret && secretCard(), content));

const gate = () => h(".card.gate", brand(), h("p.soft", "Get your own API key with your company account."), trouble && h("p.toned.bad", { role: "alert" }, trouble),
  button("Sign in", async () => {
    const flow = await ask("POST", "sign-in/browser");
    sessionStorage.setItem("verifier", flow.verifier);
    location.assign(flow.url);
  }, "button.primary"), h("small", "In a terminal: ", h("code", `shoal login ${location.origin}${location.pathname}`)));

addEventListener("hashchange", () => act(() => (secret = editing = null)));
act(async () => {
  const query = new URLSearchParams(location.search), verifier = sessionStorage.getItem("verifier");
  history.replaceState(null, "", location.pathname + location.hash);
  sessionStorage.removeItem("verifier");
  if (query.has("error") && verifier) throw new Error(`The provider refused: ${query.get("error")}`);
  if (query.has("code")) sessionStorage.setItem("token", (await ask("POST", "sign-in/token", { code: query.get("code"), state: query.get("state"), verifier })).token);
  if (sessionStorage.getItem("token")) me = await ask("POST", "me/renew");
});
