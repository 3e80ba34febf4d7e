// What pages are made of, also those of `shoal api`.

const PAGE_ROWS = 50; // CONSOLE_PAGE_ROWS

const ICONS = {
  overview: "M2.5 2.5h4.5v6H2.5zM9.5 2.5h4v3h-4zM9.5 8h4v5.5h-4zM2.5 11h4.5v2.5H2.5z",
  models: "M8 1.8l5.5 3v6.4l-5.5 3-5.5-3V4.8zM2.5 4.8l5.5 3 5.5-3M8 7.8v6.4",
  nodes: "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h.5M4.5 11.25h.5",
  replicas: "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
  requests: "M2.5 5h11M11 2.5L13.5 5 11 7.5M13.5 11h-11M5 8.5L2.5 11 5 13.5",
  events: "M1.5 8h3l2-5 3 10 2-5h3",
  tenants: "M8 2.5a2.5 2.5 0 1 0 0 5 2.5 2.5 0 0 0 0-5zM3 13.5c0-5 10-5 10 0z",
  batches: "M2 3h12v3H2zM3 6v7.5h10V6M6.5 8.5h3",
  attach: "M2 3h12v10H2zM2 11l3.5-3.5L11 13M10.5 6.3h.5",
  costs: "M2 13.5h12M4 11V8M8 11V3M12 11V6",
  changes: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2zM8 4.8V8l2.2 1.5",
  playground: "M2.5 3h11v8H7.5l-3 2.5V11h-2z",
  copy: "M5.5 5.5h8v8h-8zM10.5 3V2.5h-8v8H3",
  theme: "M13.5 9.5A5.8 5.8 0 1 1 6.5 2.5a5 5 0 0 0 7 7z",
  out: "M6.5 2.5h-4v11h4M6.5 8H14M11 5l3 3-3 3",
};
const icon = (name) => h("svg.icon", { viewBox: "0 0 16 16", "aria-hidden": true }, h("path", { d: ICONS[name] }));
const tool = (action, label) => h("button.tool", { type: "button", "data-click": action, "aria-label": label, title: label }, icon(action));

const TONES = {
  good: ["up", "ready", "serving", "leader", "follower", "passed", "done", "completed", "healthy", "active"],
  bad: ["down", "failed", "lost", "unreachable", "sick", "silent", "unfit", "twice", "stuck", "rolled back", "aborted", "unavailable", "crashing", "failing", "unhealthy", "expired", "blocked"],
  warn: ["suspect", "pending", "degraded", "full", "held", "paused", "draining", "drained", "cordoned", "demoted", "withdrawn", "crashed", "refusing", "held out", "expiring", "suspended"],
  plain: ["resting", "scaled to zero", "maintenance", "cancelled", "rotated", "asleep", "skipped", "stopped", "unknown", "waiting"],
};
const toneOf = (text) => Object.keys(TONES).find((tone) => TONES[tone].includes(text)) ?? "busy";
const pill = (text, tone = toneOf(text)) => h(`span.pill.${tone}`, text);
const command = (text) => h("button.command", { type: "button", "data-click": "copy", title: "Copy" }, h("code", text), icon("copy"));
const card = (title, aside, ...content) => h("section.card", h("header", h("h2", title), aside), content);
const empty = (text, next) => h(".empty", text, next && command(next));
const more = (text, href) => h("a.more", { href }, text);
const meter = (share, text, tone = "") => h(`span.meter.${tone}`, h("span", h("i", { style: `width:${Math.min(100, share * 100 || 0)}%` })), text);
const shareMeter = (share) => meter(share, percent(share), share >= 0.95 ? "bad" : share >= 0.8 ? "warn" : "");
const stats = (...cells) => h(".card.stats", cells.map(([label, value, note, tone = ""]) => h(`.${tone}`, h("small", label), h("strong", value), h("small", note))));
const item = (text, aside, ...below) => h("li", h("", text), aside, below);
const items = (list) => h("ul.items", list);
const commands = (...texts) => h(".commands", texts.filter(Boolean).map(command));
const toned = (text, tone) => h(`span.toned.${tone}`, text);
const banner = (text, tone = "warn") => text && h(`.banner.${tone}`, text);
const when = (s) => s && h("time", { title: `${utc(s, 19)} UTC` }, ago(s));
const waiting = (source) => h(".card", empty(source?.error || "Loading…"));
const codeBlock = (text, label) => h(".code", h("", h("small", label), tool("copy", "Copy")), h("pre", h("code", text)));
const facts = (...pairs) => h("dl.facts", pairs.map(([label, value]) => Boolean(value) && h("", h("dt", label), h("dd", value))));
const spaced = (list) => list.map((one, i) => [i > 0 && ", ", one]);

// Of Markdown, only code and bold text. A block may still be open.
function prose(text) {
  const inline = (part) => part.split(/(`[^`\n]+`|\*\*[^*\n]+\*\*)/).map((one, i) => (i % 2 === 0 ? one : one[0] === "`" ? h("code", one.slice(1, -1)) : h("b", one.slice(2, -2))));
  const parts = text.split(/(?:^|\n+) *(`{3,})([^`\n]*)(?:\n|$)([^]*?)(?:\n? *(?<=\n *)\1`* *(?:\n+|$)|$)/);
  return parts.map((part, i) => (i % 4 === 0 ? h("span", inline(part)) : i % 4 === 3 && codeBlock(part, parts[i - 1])));
}

// A key without the scope view has no such pages.
const linkTo = (page) => (name) => name && (seesFleet() ? h("a.link", { href: link(page, { [PAGES[page].by]: name }) }, name) : name);
const [modelLink, replicaLink, nodeLink, tenantLink] = ["models", "replicas", "nodes", "tenants"].map(linkTo);

// options: [value, text], of which the first is the default.
const choice = (name, ...options) => h(".choice", options.map(([value, text]) =>
  h("a", { href: linkHere({ [name]: value, from: 0 }), "aria-current": `${value}` === (route()[name] ?? `${options[0][0]}`) && "true" }, text)));
const chip = (name) => route()[name] && h("a.chip", { href: linkHere({ [name]: "", from: 0 }), title: "Remove this filter" }, `${name}: ${route()[name]} ×`);
const select = (id, chosen, values, none, ...rest) => h("select", { id }, rest, none && h("option", { value: "" }, none), values.map((value) => h("option", { value, selected: value === chosen }, value)));
const search = (id, hint) => h("input", { id, type: "search", placeholder: hint, "aria-label": hint, value: route()[id], maxlength: 128 });

// A heading that begins with # is that of numbers, with ~ that of long texts.
function table(headings, rows, headOf = (label) => label) {
  const cell = (tag, i, ...content) => h(tag + ({ "#": ".number", "~": ".long" }[headings[i][0]] ?? ""), content);
  const labels = headings.map((heading) => heading.replace(/^[#~]/, ""));
  return h(".scroll", h("table",
    h("thead", h("tr", labels.map((label, i) => cell("th", i, { scope: "col" }, headOf(label, i))))),
    h("tbody", rows.map((row) => h("tr", row.map((content, i) => cell("td", i, { "data-label": labels[i] }, content)))))));
}

// columns: [heading, a row's cell, what it sorts by]
const grid = (columns, rows, headOf) => table(columns.map(([heading]) => heading), rows.map((row) => columns.map(([, cell]) => cell(row))), headOf);
const sortName = ([heading, , by]) => (typeof by === "string" ? by : by && heading.toLowerCase().replace(/\W/g, ""));
const collator = new Intl.Collator("en", { numeric: true });
const compare = (a, b) => (typeof (a ?? b) === "string" ? collator.compare(a ?? "", b ?? "") : (a ?? 0) - (b ?? 0));

// A list with a filter, sorting and pages. Either it has all `rows`, with a `text` to search, or the router has made the `page`,
// and its columns sort by the router's names. A page's second list needs an `id`.
function listCard(title, columns, { id = "", hint, rows, text, page, tools, note, none = "There are none.", length = rows ? 25 : PAGE_ROWS }) {
  const { [`${id}find`]: find = "", [`${id}sort`]: sort = "" } = route(), from = Math.max(0, parseInt(route()[`${id}from`]) || 0);
  const sorted = sort.replace(/^-/, ""), descends = sort !== sorted;
  columns = columns.filter(Boolean);
  if (rows) {
    const by = columns.find((column) => sortName(column) === sorted)?.[2], words = find.toLowerCase().split(" ");
    const found = rows.filter((row) => !text || !find || words.every((one) => text(row).join(" ").toLowerCase().includes(one)));
    if (by) found.sort((a, b) => compare(by(a), by(b)) * (descends ? -1 : 1));
    page = { rows: found.slice(from, from + length), count: found.length };
  }
  const button = (kind, changes, ...content) => h(`button.${kind}`, { "data-click": "go", "data-to": JSON.stringify(changes) }, content);
  const turn = (label, to, isOff) => button("button", { [`${id}from`]: to }, { disabled: isOff }, label);
  const head = (label, i) => {
    const name = sortName(columns[i]), willDescend = name === sorted ? !descends : columns[i][0][0] === "#";
    return !name ? label : [{ "aria-sort": name === sorted && (descends ? "descending" : "ascending") },
      button("sort", { [`${id}sort`]: (willDescend ? "-" : "") + name, [`${id}from`]: 0 }, label)];
  };
  return card([title, page?.count > 0 && h("span.count", count(page.count))], h(".tools", h(".tools", tools), hint && search(`${id}find`, hint)),
    !page ? empty("Loading…") : page.rows.length ? grid(columns, page.rows, head) : empty(find ? "Nothing matches." : none),
    (page?.count > length || from > 0) && h(".pager",
      h("span", page?.rows.length > 0 && `${count(from + 1)}–${count(from + page.rows.length)} of ${count(page.count)}`),
      turn("Previous", Math.max(0, from - length), from === 0), turn("Next", from + length, !(from + length < page?.count))),
    note && h("small.note", note));
}

let toastTimer;

function toast(text) {
  document.getElementById("toast").textContent = text;
  clearTimeout(toastTimer);
  if (text) toastTimer = setTimeout(() => toast(""), 1200 + 50 * text.length);
}

async function copyCode(button) {
  const code = button.closest(".command, .code").querySelector("code");
  try {
    await navigator.clipboard.writeText(code.textContent);
    toast("Copied");
  } catch { // there is no such clipboard without HTTPS
    getSelection().selectAllChildren(code);
    toast(document.execCommand("copy") ? "Copied" : "Selected: copy it with the keyboard");
  }
}
