// The web console. It only reads, apart from the playground's requests.
//
// All that is shown is a function of `state` and the URL's fragment. render() builds it with h(), which takes strings as
// text and never as markup, and patches the page, so that focus and selection survive each refresh. Records from the
// router leave out what is zero or empty.

const POLL_MS = 2000, FIRST_POLL_MS = 50, STALE_MS = 5000, COSTS_MS = 15000, TIMEOUT_MS = 8000;
const PAGE_ROWS = 50; // CONSOLE_PAGE_ROWS
const STEPS = 60; // LATENCY_STEPS
const MONEY_UNIT = 1e10;

const state = {
  key: sessionStorage.getItem("key"),
  refusal: "", // why the last key was not accepted
  me: null, // of ui/key
  fleet: null, // of ui/fleet, with the `query` that it answers
  trouble: "", // why that is not current
  costs: null, // {hours, from, read, tenants, nodes, missing}
  chat: { models: null, model: "", turns: [], abort: null },
};

// ---- elements

const SVG_TAGS = new Set(["svg", "path"]);

function h(selector, ...children) {
  const [tag, ...classes] = selector.split(".");
  const element = SVG_TAGS.has(tag) ? document.createElementNS("http://www.w3.org/2000/svg", tag) : document.createElement(tag || "div");
  element.classList.add(...classes.filter(Boolean));
  for (const child of children.flat(Infinity)) {
    if (child?.constructor === Object) {
      for (const [name, value] of Object.entries(child)) setAttribute(element, name, value);
    } else if (child || child === 0) {
      element.append(child);
    }
  }
  return element;
}

// The content policy forbids the attribute `style`, but not the property.
function setAttribute(element, name, value) {
  if (name === "style") element.style.cssText = value;
  else if (value !== false && value != null) element.setAttribute(name, value);
}

function patch(old, fresh) {
  if (old.nodeName !== fresh.nodeName || old.id !== fresh.id) return old.replaceWith(fresh);
  if (old.isEqualNode(fresh)) return;
  if (old.nodeType === Node.TEXT_NODE) return old.replaceData(0, old.length, fresh.data);
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) setAttribute(old, name, value);
  const olds = [...old.childNodes], news = [...fresh.childNodes];
  news.forEach((child, i) => (i < olds.length ? patch(olds[i], child) : old.append(child)));
  olds.slice(news.length).forEach((child) => child.remove());
}

// ---- words and numbers

const sum = (list, of) => list.reduce((total, item) => total + (of(item) ?? 0), 0);
const grouped = (digits) => digits.replace(/\B(?=(\d{3})+(\.|$))/g, ",");
const count = (n = 0) => grouped(n.toFixed(0));
const short = (n = 0, units = ["", "K", "M", "B", "T"]) => (n >= 999.5 && units.length > 1 ? short(n / 1000, units.slice(1)) : `${+n.toPrecision(3)}${units[0]}`);
const plural = (n = 0, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
const percent = (share) => (share == null ? "–" : `${Math.floor(share * 1000 + 1e-6) / 10}%`);
const millis = (ms) => (ms == null ? "–" : ms >= 1000 ? `${+(ms / 1000).toPrecision(3)} s` : `${+ms.toPrecision(ms < 10 ? 2 : 3)} ms`);
const gibibytes = (bytes = 0) => `${+(bytes / 2 ** 30).toFixed(bytes < 2 ** 34 ? 1 : 0)} GiB`;
const money = (n) => (n > 0 && n < 0.1 ? n.toFixed(Math.min(10, 1 - Math.floor(Math.log10(n)))) : grouped(n.toFixed(2)));
const capital = (text) => text[0].toUpperCase() + text.slice(1);
const sentence = (text) => (text ? `${capital(text).replace(/\.$/, "")}. ` : "");
const utc = (s) => new Date(s * 1000).toISOString().slice(0, 16).replace("T", " ");
const now = () => state.me.now_s + (Date.now() - state.me.read) / 1000; // by the router's clock

function ago(s) {
  const past = Math.max(0, now() - s);
  const [size, unit] = past < 3600 ? [60, "minute"] : past < 172800 ? [3600, "hour"] : [86400, "day"];
  return past < 60 ? "just now" : `${plural(Math.floor(past / size), unit)} ago`;
}

// A name as one word for a shell.
const word = (name) => (/^[\w.,:@/+=-]+$/.test(name) ? name : `'${name.replaceAll("'", "'\\''")}'`);

// Of a latency_sum; null: nothing to tell.
const inTime = (step) => (step?.requests ? 1 - (step.missed ?? 0) / step.requests : null);
const quantile = (us) => (us ? us / 1000 : null);
const toneOfShare = (share) => (share == null || share >= 0.99 ? "" : share >= 0.9 ? "warn" : "bad");

// ---- parts

const ICONS = {
  overview: "M2.5 2.5h4.5v6H2.5zM9.5 2.5h4v3h-4zM9.5 8h4v5.5h-4zM2.5 11h4.5v2.5H2.5z",
  models: "M8 1.8l5.5 3v6.4l-5.5 3-5.5-3V4.8zM2.5 4.8l5.5 3 5.5-3M8 7.8v6.4",
  nodes: "M2 2.5h12v4.5H2zM2 9h12v4.5H2zM4.5 4.75h.5M4.5 11.25h.5",
  costs: "M2 13.5h12M4 11V8M8 11V3M12 11V6",
  changes: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2zM8 4.8V8l2.2 1.5",
  playground: "M2.5 3h11v8H7.5l-3 2.5V11h-2z",
  copy: "M5.5 5.5h8v8h-8zM10.5 3V2.5h-8v8H3",
  theme: "M13.5 9.5A5.8 5.8 0 1 1 6.5 2.5a5 5 0 0 0 7 7z",
  out: "M6.5 2.5h-4v11h4M6.5 8H14M11 5l3 3-3 3",
};
const icon = (name) => h("svg.icon", { viewBox: "0 0 16 16", "aria-hidden": true }, h("path", { d: ICONS[name] }));
const tool = (action, label) => h("button.tool", { "data-click": action, "aria-label": label, title: label }, icon(action));
const brand = () => h(".brand", h("img", { src: "ui/console.svg", alt: "", width: 28, height: 28 }), "shoal", h("small", { title: state.me?.version }, state.me?.version.split(/(?<=-dev)|\+/)[0]));

const TONES = {
  good: ["up", "ready", "serving", "leader", "follower", "passed", "done"],
  bad: ["down", "failed", "lost", "silent", "unfit", "twice", "stuck", "rolled back", "aborted", "unavailable"],
  warn: ["suspect", "pending", "degraded", "held", "paused", "draining", "drained", "cordoned", "demoted", "withdrawn"],
  plain: ["resting", "asleep", "skipped", "stopped", "unknown", "waiting"],
};
const toneOf = (text) => Object.keys(TONES).find((tone) => TONES[tone].includes(text)) ?? "busy";
const pill = (text, tone = toneOf(text)) => h(`span.pill.${tone}`, text);
const command = (text) => h("button.command", { type: "button", "data-click": "copy", title: "Copy" }, h("code", text), icon("copy"));
const card = (title, aside, ...content) => h("section.card", h("header", h("h2", title), aside), content);
const empty = (text, next) => h(".empty", text, next && command(next));
const more = (text, href) => h("a.more", { href }, text);
const meter = (share, text) => h("span.meter", h("span", h("i", { style: `width:${Math.min(100, share * 100)}%` })), text);
const stats = (...cells) => h(".card.stats", cells.map(([label, value, note, tone = ""]) => h(`.${tone}`, h("small", label), h("strong", value), h("small", note))));
const item = (text, aside, ...below) => h("li", h("", text), aside, below);
const items = (list) => h("ul.items", list);
const modelLink = (name) => h("a.name", { href: link("models", { model: name }) }, name);

// A heading that begins with # is that of numbers.
function table(headings, rows) {
  const cell = (tag, i, ...content) => h(headings[i][0] === "#" ? `${tag}.number` : tag, content);
  const labels = headings.map((heading) => heading.replace("#", ""));
  return h(".scroll", h("table",
    h("thead", h("tr", labels.map((label, i) => cell("th", i, { scope: "col" }, label)))),
    h("tbody", rows.map((row) => h("tr", row.map((content, i) => cell("td", i, { "data-label": labels[i] }, content)))))));
}

// One page of a list that the router filters; `page` is missing until it has answered.
function pagedCard(title, hint, page, headings, rowOf) {
  const { find = "" } = route(), from = +route().from || 0;
  const turn = (text, to, isOff) => h("button.button", { "data-click": "turn", "data-from": to, disabled: isOff }, text);
  return card(title, h("input", { id: "find", type: "search", placeholder: hint, "aria-label": hint, value: find, maxlength: 32 }),
    !page ? empty("Loading…") : page.rows.length ? table(headings, page.rows.map(rowOf)) : empty(find ? "Nothing matches." : "There are none."),
    (page?.count > PAGE_ROWS || from > 0) && h(".pager",
      h("span", page?.rows.length > 0 && `${count(from + 1)}–${count(from + page.rows.length)} of ${count(page.count)}`),
      turn("Previous", Math.max(0, from - PAGE_ROWS), from === 0), turn("Next", from + PAGE_ROWS, !(from + PAGE_ROWS < page?.count))));
}

// ---- charts

const color = (line) => `--color:var(--c${line.color})`;
const legend = (lines) => h("ul.legend", lines.map((line) => h("li", h("i", { style: color(line) }), line.name)));

// The top of a scale, whose half is round too.
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [1, 2, 3, 4, 6, 8, 10].find((step) => step * power >= value * (1 - 1e-9));
}

// A line ends where a value is null.
function curves(line, top) {
  const runs = [[]];
  line.values.forEach((value, i) => (value == null ? runs.push([]) : runs.at(-1).push([i + 0.5, (100 - (100 * value) / top).toFixed(1)])));
  const drawn = runs.filter((run) => run.length), style = color(line);
  return [h("path.area", { style, d: drawn.map((run) => `M${run[0][0]},100L${run.join("L")}V100z`).join("") }),
    h("path", { style, d: drawn.map((run) => `M${run[0]}L${run.join("L")}`).join("") })];
}

// lines: [{name, color, values}], with a value for each label. Bars are stacked.
function chart(title, { lines, labels, ends, format, tick = format, top, hasBars, quiet }) {
  const totals = labels.map((_, i) => (hasBars ? sum(lines, (line) => line.values[i]) : Math.max(...lines.map((line) => line.values[i] ?? 0))));
  const peak = Math.max(...totals), isQuiet = hasBars ? !peak : lines.every((line) => line.values.every((value) => value == null));
  top ??= roundUp(peak || 1);
  const slot = (label, i) => h("",
    hasBars && lines.map((line) => line.values[i] > 0 && h("i", { style: `${color(line)};height:${(100 * line.values[i]) / top}%` })),
    h(i < labels.length / 2 ? ".tip" : ".tip.left", h("small", label),
      lines.map((line) => line.values[i] != null && h("", h("i", { style: color(line) }), `${line.name} `, h("b", format(line.values[i]))))));
  return card(title, lines.length > 1 && legend(lines),
    h(hasBars ? ".chart.tall" : ".chart", { role: "img", "aria-label": `${title}: ${isQuiet ? quiet : `at most ${format(peak)}`}` },
      h(".scale", [top, top / 2, 0].map((value) => h("span", tick(value)))),
      h(".plot", !hasBars && h("svg", { viewBox: `0 0 ${labels.length} 100`, preserveAspectRatio: "none" }, lines.map((line) => curves(line, top))),
        isQuiet ? h(".quiet", quiet) : h(".slots", labels.map(slot))),
      h(".times", ends.map((end) => h("span", end)))));
}

function latencyCharts(fleet, isCurrent) {
  const known = (isCurrent && fleet.latency.steps) || [], step_s = fleet.step_ms / 1000;
  const steps = [...Array(STEPS - known.length).fill(null), ...known];
  const line = (name, color, of) => ({ name, color, values: steps.map((step) => step && of(step)) });
  const common = { labels: steps.map((_, i) => `${(STEPS - i) * step_s} s ago`), ends: ["5 minutes ago", "now"], quiet: "No requests yet" };
  return h(".columns",
    chart("Time to first token", { ...common, format: millis, lines: [line("p50", 0, (s) => quantile(s.p50_us)), line("p99", 1, (s) => quantile(s.p99_us))] }),
    chart("Requests in time", { ...common, format: percent, top: 1, lines: [line("in time", 4, inTime)] }),
    chart("Requests per second", { ...common, format: short, lines: [line("requests", 0, (s) => (s.requests ?? 0) / step_s)] }));
}

// ---- models

const recordOf = (list, model) => list.find((record) => record.model === model.name);

function stateOf(fleet, model) {
  if (model.base) {
    const adapter = recordOf(fleet.adapters, model), base = fleet.models.find((other) => other.name === model.base);
    return adapter?.reason ? "degraded" : adapter?.nodes_ready < adapter?.nodes || !base ? "starting" : stateOf(fleet, base);
  }
  const rest = recordOf(fleet.restings, model)?.rest;
  if (rest) return rest === 1 ? "resting" : "waking";
  if (!model.wanted) return "stopped";
  return model.ready >= model.wanted ? "serving" : model.ready ? "degraded" : "unavailable";
}

function resize(fleet, model) {
  const scaling = recordOf(fleet.scalings, model);
  const size = scaling ? `${scaling.replicas_min ?? 0}..${scaling.replicas_max}` : model.wanted;
  return `shoal model set ${word(model.name)} ${model.base ? "--path ADAPTER" : `--replicas ${size}`}`;
}

const kindOf = (model) => [model.base ? `adapter of ${model.base}` : model.engine, ...model.aliases.map((alias) => `alias ${alias.name}`)].join(" · ");

function modelsTable(fleet, models) {
  if (!models.length) return empty("No model is deployed yet.", "shoal model add Qwen/Qwen3-0.6B");
  return table(["Model", "State", "Replicas", "#Tokens/s", "#TTFT p99", "#In time", "Change it"], models.map((model) => [
    [modelLink(model.name), h("small", kindOf(model))],
    pill(stateOf(fleet, model)),
    !model.base && meter(model.ready / (model.wanted || 1), `${model.ready}/${model.wanted}`),
    model.base ? "–" : short(model.tokens_per_s),
    millis(quantile(model.minute.p99_us)),
    h(`span.toned.${toneOfShare(inTime(model.minute))}`, percent(inTime(model.minute))),
    command(resize(fleet, model))]));
}

// The numbers of sched/release/rollout.h.
const PHASES = ["loading", "golden", "shadow", "canary", "all"];
const OUTCOMES = ["waiting", "running", "passed", "skipped", "failed", "aborted"];

function rolloutItem(rollout) {
  const steps = rollout.steps.map((step) => ({ ...step, phase: PHASES[step.phase ?? 0], outcome: OUTCOMES[step.outcome ?? 0] }));
  const current = steps[rollout.at ?? 0], isBack = toneOf(current.outcome) === "bad";
  const standing = isBack ? "rolled back" : current.phase === "all" && current.outcome === "passed" ? "done" : rollout.is_paused ? "paused" : rollout.is_held ? "held" : "running";
  const verb = { paused: "resume ", held: "promote ", running: current.phase === "all" ? "status " : "pause " }[standing] ?? "status ";
  return item([modelLink(rollout.model), pill(standing), h("small", `Rollout of change ${rollout.version}. `, sentence(rollout.waits_for))],
    command(`shoal deploy ${verb}${word(rollout.model)}`),
    h("ol.steps", steps.map((step) => h(`li.${toneOf(step.outcome)}`,
      h("b", step.phase, ["shadow", "canary"].includes(step.phase) && ` ${percent(step.permille / 1000)}`),
      h("small", step.outcome === "waiting" && isBack ? "not reached" : step.outcome, step.result?.detail && `: ${step.result.detail}`)))));
}

function scalingItem(fleet, scaling) {
  const { model, replicas = 0, replicas_min = 0, replicas_max, scaled_reason, scaled_s, held } = scaling;
  return item([modelLink(model), pill(`wants ${replicas} of ${replicas_min}–${replicas_max}`, held ? "warn" : "busy"),
    h("small", scaled_reason ? sentence(`${ago(scaled_s)} it ${scaled_reason}`) : "Its replicas follow the load. ", sentence(held))],
  command(resize(fleet, { name: model })));
}

function restingItem({ model, rest, gave_way_to, lacks_room, left_ms }) {
  const text = lacks_room ? "It can't wake: no node has room, and no model gives way to it."
    : rest === 1 ? "The next request wakes it." : left_ms ? `It should serve in about ${millis(left_ms)}.` : "";
  return item([modelLink(model), pill(["gave way", "resting", "waking"][rest ?? 0]), h("small", gave_way_to && `It gave way to ${gave_way_to}. `, text)],
    command(rest === 1 ? `shoal model wake ${word(model)}` : `shoal model set ${word(model)} --priority N`));
}

// What the cluster has decided by itself, and why; of one model, or of all.
function decisions(fleet, name, limit) {
  const of = (list) => list.filter((record) => !name || record.model === name);
  const note = (text, next) => (record) => item([modelLink(record.model), pill(text), h("small", sentence(record.reason))], command(`${next} ${word(record.model)}`));
  const isRolledBack = (record) => fleet.rollouts.some((rollout) => rollout.model === record.model && rollout.version === record.version);
  const list = [
    ...of(fleet.rollouts).sort((a, b) => b.version - a.version).map(rolloutItem),
    ...of(fleet.withdrawals).filter((record) => record.is_latest && !isRolledBack(record)).map(note("withdrawn", "shoal model show")),
    ...of(fleet.demotions).map(note("demoted", "shoal model show")),
    ...of(fleet.adapters).filter((adapter) => adapter.reason).map(note("degraded", "shoal model show")),
    ...of(fleet.restings).map(restingItem),
    ...of(fleet.scalings).map((scaling) => scalingItem(fleet, scaling))];
  return card("Scaling and rollouts", list.length > limit && more(`All ${list.length}`, link("models")), list.length ? items(list.slice(0, limit))
    : empty("Nothing scales or rolls out. Give a model a range of replicas:", `shoal model set ${name ? word(name) : "MODEL"} --replicas 1..4`));
}

function latencyStats(minute, target) {
  return [["Time to first token", millis(quantile(minute?.p50_us)), minute?.p99_us ? `median · p99 ${millis(quantile(minute.p99_us))}` : "no requests"],
    ["In time", percent(inTime(minute)), target ?? "last minute", toneOfShare(inTime(minute))]];
}

function modelPage(fleet, model) {
  const name = word(model.name), isCurrent = fleet.query.model === model.name;
  const price = (amount) => money((amount * 1e6) / MONEY_UNIT);
  return [
    stats(["Replicas", model.base ? "–" : `${model.ready}/${model.wanted}`, model.base ? "those of its base" : `${percent(model.kv_permille / 1000)} of KV cache in use`],
      ["Tokens per second", short(model.tokens_per_s), `${plural(model.requests, "open request")}`],
      ...latencyStats(model.minute, `target ${millis(model.ttft_ms)}`),
      ["Price per million", price(model.price_output), `output · input ${price(model.price_input)}${model.price_pinned ? ` · pinned ${price(model.price_pinned)}/h` : ""}`]),
    h(".commands", [resize(fleet, model), `shoal model set ${name} --ttft ${model.ttft_ms}ms`, `shoal price set ${name} --output PRICE`, `shoal deploy ${name} --path MODEL --canary 10%`].map(command)),
    latencyCharts(fleet, isCurrent),
    decisions(fleet, model.name),
    !model.base && replicasCard(isCurrent && fleet.replicas)];
}

function replicasCard(page) {
  return pagedCard("Replicas", "Filter by name, node or state", page, ["Replica", "State", "Node", "KV cache", "#Requests", "#Tokens/s", "Move it"], (row) => [
    [h("span.name", row.name), h("small", row.detail), h("small", row.reason)],
    pill(row.state),
    row.node && h("a", { href: link("nodes", { find: row.node }) }, row.node),
    row.has_load && meter((row.kv_permille ?? 0) / 1000, percent((row.kv_permille ?? 0) / 1000)),
    row.has_load && count(row.requests),
    row.has_load && short(row.tokens_per_s),
    row.node && command(`shoal node drain ${word(row.node)}`)]);
}

function modelsPage(fleet) {
  const { model: name } = route(), model = fleet.models.find((other) => other.name === name);
  if (name) return model ? modelPage(fleet, model) : h(".card", empty("There is no such model.", "shoal models"));
  return [card("All models", command("shoal model add MODEL"), modelsTable(fleet, fleet.models)), decisions(fleet), replicasCard(!fleet.query.model && fleet.replicas)];
}

// ---- nodes

const HEALTHS = { s: "serving", i: "idle", o: "out of service", f: "faulty" }; // the letters of node_map
const nodesWith = (fleet, letters) => [...fleet.node_map].filter((letter) => letters.includes(letter)).length;

function nodeMap(fleet, aside) {
  const total = fleet.node_map.length, cell = total > 1200 ? 5 : total > 200 ? 8 : total > 40 ? 16 : 24;
  return card(plural(total, "node"), aside, h(".body",
    h(".map", { style: `--cell:${cell}px`, "aria-hidden": true, "data-click": "locate" }, [...fleet.node_map].map((letter) => h(`i.${letter}`))),
    h("ul.legend", Object.entries(HEALTHS).map(([letter, name]) => h("li", h(`i.${letter}`), `${count(nodesWith(fleet, letter))} ${name}`)))));
}

function nextForNode({ name, state }) {
  const verb = ["cordoned", "draining", "drained", "resting"].includes(state) ? "undrain" : state === "down" ? "remove" : "drain";
  return ["asleep", "waking", "stuck"].includes(state) ? `shoal node set ${word(name)} --power manual` : `shoal node ${verb} ${word(name)}`;
}

function nodeRow([row, node]) {
  const { devices = [], cores, cpu_path, memory_bytes, memory_free_bytes = 0 } = node.inventory ?? {};
  const kinds = [...new Set(devices.map((device) => `${device.kind ?? "GPU"}, ${gibibytes(device.memory_bytes)}`))];
  return [
    [h("span.name", row.name), h("small", row.address), h("small", row.reason)],
    pill(row.state),
    devices.length ? [meter((node.devices_used ?? 0) / devices.length, `${node.devices_used ?? 0}/${devices.length}`), h("small", kinds.join("; "))]
      : cores > 0 && [plural(cores, "core"), h("small", cpu_path)],
    memory_bytes > 0 && meter(1 - memory_free_bytes / memory_bytes, gibibytes(memory_bytes)),
    node.labels?.map((label) => h("a.tag", { href: link("nodes", { find: label.name }) }, label.name)),
    node.replicas ? h("a", { href: link("models", { find: row.name }) }, node.replicas) : 0,
    node.price_hour ? money(node.price_hour / MONEY_UNIT) : "–",
    command(nextForNode(row))];
}

function nodesPage(fleet) {
  return [
    nodeMap(fleet, command("shoal node set NODE --price 2.10 --label gpu=h100")),
    pagedCard("Workers", "Filter by name, label or state", fleet.nodes, ["Node", "State", "Devices", "Memory", "Labels", "#Replicas", "#Per hour", "Change it"], nodeRow),
    card("Coordinators and routers", null, table(["Member", "State", "Address", "#Disk free", "Manage it"], fleet.members.rows.map((row) => [
      [h("span.name", row.name), h("small", [row.role, ...(row.labels ?? []).map((label) => label.name)].join(" ")), h("small", row.reason)], pill(row.state), row.address,
      row.disk ? gibibytes(row.disk.free_bytes) : "–",
      command(row.state === "leader" ? "shoal coordinator transfer" : row.role === "router" ? "shoal member ls" : "shoal coordinator ls")])))];
}

// ---- changes

const COMMANDS = {
  cmd_budget_put: "budget set", cmd_budget_remove: "budget removed", cmd_grace_put: "grace amount", cmd_alert_put: "budget alerts",
  cmd_limit_put: "rate limits", cmd_key_rotate: "rotated", cmd_key_tier: "tier", cmd_key_scope: "scope", cmd_tenant_target: "settings",
  cmd_node_price: "price", cmd_node_labels: "labels", cmd_node_copies: "copies", cmd_node_power: "power",
};

function changesList(changes, limit) {
  if (!changes.length) return empty("Nothing has been changed yet.");
  return items(changes.slice(0, limit).map((change, i) => item([
    change.things?.map((thing) => h("", `${capital(thing.action)} ${thing.kind} `, h("b", thing.name),
      h("span.soft", (thing.detail ?? COMMANDS[change.command]) && ` · ${thing.detail ?? COMMANDS[change.command]}`))),
    change.more > 0 && h("", change.things ? `and ${count(change.more)} more` : `Changed ${plural(change.more, "object")}`),
    h("small", { title: change.wall_s && `${utc(change.wall_s)} UTC` }, [`#${change.index}`, change.who ?? "the cluster", change.wall_s && ago(change.wall_s)].filter(Boolean).join(" · "))],
  changes[i + 1] && command(`shoal revert ${changes[i + 1].index}`))));
}

const changesPage = (fleet) => card(["Recent changes", h("small", "The command beside a change undoes it, and all later ones.")],
  command("shoal history"), changesList(fleet.changes));

// ---- overview

function problemsCard({ problems, lacks_spare }) {
  const next = (row) => (row.role === "node" ? nextForNode(row) : row.role === "replica" ? `shoal model show ${word(row.model)}` : "shoal status");
  const list = problems.rows.map((row) => item([`${capital(row.role)} `, h("b", row.name), pill(row.state), h("small", sentence(row.reason))], command(next(row))));
  if (lacks_spare) list.push(item([h("b", "No spare capacity"), h("small", sentence(lacks_spare))], command("shoal node ls")));
  return list.length ? card("Needs attention", problems.count > problems.rows.length && h("small", `${problems.rows.length} of ${count(problems.count)}`), items(list)) : h("section");
}

function overviewPage(fleet) {
  const ready = sum(fleet.models, (model) => model.ready), wanted = sum(fleet.models, (model) => (model.base ? 0 : model.wanted));
  const isWell = (model) => ["serving", "resting"].includes(stateOf(fleet, model));
  const shown = fleet.models.toSorted((a, b) => isWell(a) - isWell(b)).slice(0, 8);
  return [
    stats(["Replicas ready", `${count(ready)}/${count(wanted)}`, plural(fleet.models.length, "model"), ready < wanted ? "warn" : ""],
      ["Nodes up", `${count(nodesWith(fleet, "si"))}/${count(fleet.node_map.length)}`,
        fleet.devices ? `${count(fleet.devices_used)} of ${plural(fleet.devices, "GPU")} in use` : plural(fleet.cores, "core"), nodesWith(fleet, "f") ? "warn" : ""],
      ["Tokens per second", short(sum(fleet.models, (model) => model.tokens_per_s)), plural(sum(fleet.models, (model) => model.requests), "open request")],
      ...latencyStats(!fleet.query.model && fleet.latency.minute || null)),
    problemsCard(fleet),
    latencyCharts(fleet, !fleet.query.model),
    card("Models", more(shown.length < fleet.models.length ? `All ${fleet.models.length} models` : "Replicas", link("models")), modelsTable(fleet, shown)),
    decisions(fleet, "", 6),
    h(".columns", nodeMap(fleet, more("All nodes", link("nodes"))), card("Recent changes", more("All changes", link("changes")), changesList(fleet.changes, 3)))];
}

// ---- costs

const RANGES = { 24: "24 hours", 168: "7 days", 720: "30 days" };
const hoursShown = () => (Object.hasOwn(RANGES, route().hours) ? +route().hours : 24);
const barHours = (hours) => (hours > 24 ? 24 : 1);
const cost = (rows) => sum(rows, (row) => row.amount) / MONEY_UNIT;
const tokens = (rows) => sum(rows, (row) => (row.input_tokens ?? 0) + (row.output_tokens ?? 0));
const nodeHours = (rows) => sum(rows, (row) => row.node_us) / 3.6e9;

// [name, rows], the largest first.
const ranked = (rows, field, measure) => [...Map.groupBy(rows, (row) => row[field] ?? "")].sort((a, b) => measure(b[1]) - measure(a[1]));

// groups: [name, rows, color]. Without prices, `otherwise` is measured.
function costChart(titles, groups, otherwise) {
  const { from, hours } = state.costs, size = barHours(hours), hasPrices = groups.some(([, rows]) => cost(rows) > 0);
  const labels = Array.from({ length: hours / size }, (_, i) => utc((from + i * size) * 3600).slice(0, size > 1 ? 10 : 16));
  const lines = groups.map(([name, rows, color]) => {
    const bars = Map.groupBy(rows, (row) => Math.floor((row.hour - from) / size));
    return { name, color, values: labels.map((_, i) => (hasPrices ? cost : otherwise)(bars.get(i) ?? [])) };
  });
  return chart(titles[+hasPrices], { lines, labels, ends: [labels[0], `${labels.at(-1)} UTC`], format: hasPrices ? money : short, tick: short, hasBars: true, quiet: "No usage in this time" });
}

function usageCard(title, field, groups, next) {
  const total = sum(groups, ([, rows]) => cost(rows));
  const pins = groups.some(([, rows]) => rows.some((row) => row.pinned_token_hours));
  return card(title, groups.length > PAGE_ROWS && command(`shoal cost --by ${field}`), !groups.length ? empty("No usage in this time.")
    : table([capital(field), "#Requests", "#Input tokens", "#Cached", "#Output tokens", ...(pins ? ["#Pinned token-hours"] : []), "#Cost", "Share", ...(next ? ["Change it"] : [])],
      groups.slice(0, PAGE_ROWS).map(([name, rows]) => [h("span.name", name || "(others)"),
        ...["requests", "input_tokens", "cached_tokens", "output_tokens", ...(pins ? ["pinned_token_hours"] : [])].map((column) => short(sum(rows, (row) => row[column]))),
        money(cost(rows)), total > 0 && meter(cost(rows) / total, percent(cost(rows) / total)), ...(next ? [name && command(next(word(name)))] : [])])));
}

const BUDGETS = ["day", "month", "total", "tokens-day", "tokens-month", "tokens-total"]; // enum budget_kind

function budgetsCard(budgets) {
  const shareOf = ({ spent = 0, limit }) => (limit ? spent / limit : 1);
  const row = (budget) => {
    const { kind = 0, model, spent = 0, limit = 0 } = budget, [, whose, name] = (budget.holder ?? budget.owner).match(/^(\w+)\/(.*)$/s);
    const amount = (n) => (kind < 3 ? money(n / MONEY_UNIT) : short(n));
    return [[h("span.name", name), h("small", model ? `${whose}, on ${model}` : whose)], BUDGETS[kind], amount(spent), amount(limit),
      meter(shareOf(budget), percent(shareOf(budget))),
      command(`shoal budget set --${whose} ${word(name)}${model ? ` --model ${word(model)}` : ""} --${BUDGETS[kind]} AMOUNT`)];
  };
  return card("Budgets", command("shoal budget show"), !budgets.length ? empty("No budgets are set.")
    : table(["Owner", "Budget", "#Spent", "#Limit", "Used", "Change it"], budgets.toSorted((a, b) => shareOf(b) - shareOf(a)).map(row)));
}

function costsPage() {
  if (state.costs?.hours !== hoursShown()) return h(".card", empty("Loading…"));
  const { tenants: used, nodes, missing } = state.costs, measure = cost(used) > 0 ? cost : tokens;
  const field = seesFleet() ? "tenant" : "model", groups = ranked(used, field, measure);
  const lines = groups.slice(0, 5).map(([name, rows], i) => [name || "(others)", rows, i]);
  if (groups.length > 5) lines.push([`${count(groups.length - 5)} more`, groups.slice(5).flatMap(([, rows]) => rows), 5]);
  const spending = costChart([`Tokens by ${field}`, `Spending by ${field}`], lines, tokens);
  const common = [["Spent", money(cost(used)), seesFleet() ? `by ${plural(groups.length, "tenant")}` : "with this key"],
    ["Tokens", short(tokens(used)), plural(sum(used, (row) => row.requests), "request")]];
  if (!seesFleet()) return [stats(...common), spending, usageCard("Models", "model", groups)];
  const idle = nodes.filter((row) => !row.model), busy = nodes.filter((row) => row.model);
  return [
    h("", missing && h(".banner", `Some usage can't be read: ${missing}`)),
    stats(...common, ["Cost of nodes", money(cost(nodes)), `${short(nodeHours(nodes))} node hours`],
      ["Idle cost", money(cost(idle)), nodes.length ? `idle ${percent(nodeHours(idle) / nodeHours(nodes))} of the time` : "no node has reported yet"]),
    h(".columns", spending, costChart(["Node hours, busy and idle", "Cost of nodes, busy and idle"], [["busy", busy, 0], ["idle", idle, 5]], nodeHours)),
    state.fleet ? budgetsCard(state.fleet.budgets) : h("section"),
    usageCard("Tenants", "tenant", groups, (name) => `shoal budget set --tenant ${name} --month AMOUNT`),
    usageCard("Models", "model", ranked(used, "model", measure), (name) => `shoal price set ${name} --output PRICE`),
    h(".commands", ["shoal cost --by node", "shoal node set NODE --price 2.10", "shoal node set NODE --power auto"].map(command))];
}

const rangeChoice = () => h(".choice", Object.entries(RANGES).map(([hours, text]) => h("a", { href: link("costs", { hours }), "aria-current": +hours === hoursShown() && "true" }, text)));

// ---- playground

function playgroundPage() {
  const { models, model, turns, abort } = state.chat;
  if (!models?.length) return h(".card", empty(models ? "This key has no model to talk to." : "Loading…"));
  const turn = (one) => h(`.turn.${one.role}`, one.thoughts && h("small", one.thoughts), h("span", one.content || (!one.note && "…")), h(one.failed ? "small.toned.bad" : "small", one.note));
  return [h("section.card",
    h("header", h("select", { id: "model", "aria-label": "Model" }, models.map((name) => h("option", { value: name, selected: name === model }, name))),
      h("button.button", { "data-click": "clear", disabled: !turns.length }, "New chat")),
    h(".chat", { role: "log", "aria-label": "Conversation", "aria-busy": Boolean(abort), tabindex: 0 },
      h("", turns.length ? turns.map(turn) : empty(`Requests are real, and are charged to the tenant ${state.me.tenant}.`))),
    h("form.compose", { "data-submit": "send" },
      h("textarea", { id: "prompt", rows: 2, "aria-label": "Message", placeholder: "Write a message. Enter sends it." }),
      h("button.button.primary", abort ? "Stop" : "Send"))),
  h(".commands", command(`shoal chat --model ${word(model)}`))];
}

async function* events(response) {
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ;) {
    const { value, done } = await reader.read();
    if (done) throw new Error("The connection ended before the answer did.");
    const lines = (rest + value).split("\n");
    rest = lines.pop();
    for (const line of lines.filter((one) => one.startsWith("data: "))) {
      if (line === "data: [DONE]") return;
      yield JSON.parse(line.slice("data: ".length));
    }
  }
}

async function send(content) {
  const { chat } = state, question = { role: "user", content }, answer = { role: "assistant", content: "", thoughts: "" };
  const messages = [...chat.turns.filter((turn) => !turn.failed), question].map(({ role, content }) => ({ role, content }));
  const began = performance.now();
  let first, finish, drawing;
  chat.turns.push(question, answer);
  chat.abort = new AbortController();
  render();
  try {
    const body = JSON.stringify({ model: chat.model, messages, stream: true, stream_options: { include_usage: true } });
    for await (const event of events(await request("v1/chat/completions", { method: "POST", body, signal: chat.abort.signal }))) {
      if (event.error) throw new Error(event.error.message);
      const { delta = {}, finish_reason } = event.choices[0] ?? {};
      answer.content += delta.content ?? "";
      answer.thoughts += delta.reasoning_content ?? "";
      finish = finish_reason ?? finish;
      if (answer.content || answer.thoughts || finish) first ??= performance.now();
      if (event.usage) {
        answer.note = [plural(event.usage.completion_tokens, "token"), `first after ${millis(first - began)}`,
          `${short((1000 * event.usage.completion_tokens) / (performance.now() - began))} tokens/s`, ...(finish === "length" ? ["cut off at its limit"] : [])].join(" · ");
      }
      cancelAnimationFrame(drawing); // tokens may come faster than frames
      drawing = requestAnimationFrame(render);
    }
  } catch (error) {
    question.failed = answer.failed = error.name !== "AbortError";
    answer.note = answer.failed ? error.message : "Stopped";
  }
  chat.abort = null;
  render();
}

// ---- pages

const PAGES = {
  overview: { title: "Overview", ofFleet: overviewPage },
  models: { title: "Models", ofFleet: modelsPage, list: "replicas" },
  nodes: { title: "Nodes", ofFleet: nodesPage, list: "nodes" },
  costs: { title: "Costs", show: costsPage, load: async () => ({ ...(await loadCosts()), ...(seesFleet() && (await loadFleet())) }), aside: rangeChoice },
  changes: { title: "Changes", ofFleet: changesPage },
  playground: { title: "Playground", show: playgroundPage, load: loadModels },
};
const seesFleet = () => state.me?.scope === "view";
const pageNames = () => Object.keys(PAGES).filter((name) => seesFleet() || !PAGES[name].ofFleet);
const link = (page, query = {}) => `#${page}?${new URLSearchParams(Object.entries(query).filter(([, value]) => value))}`.replace(/\?$/, "");

// "#nodes?find=h100" is {page: "nodes", find: "h100"}.
function route() {
  const [page, query] = location.hash.slice(1).split("?");
  return { ...Object.fromEntries(new URLSearchParams(query)), page: pageNames().includes(page) ? page : pageNames()[0] };
}

function go(changes) {
  const { page, ...query } = route();
  history.replaceState(null, "", link(page, { ...query, ...changes }));
  refresh();
}

function signInPage() {
  return h("form.card.gate", { "data-submit": "signIn" }, brand(),
    h("p.soft", "A key with the scope view shows the fleet. Any other key shows its own usage."),
    h("label", "API key", h("input", { id: "key", type: "password", required: true, autofocus: true, autocomplete: "off", placeholder: "sk-shoal-…" })),
    state.refusal && h("p.toned.bad", { role: "alert" }, state.refusal),
    h("button.button.primary", "Sign in"),
    h("small", "Operators can sign in with ", command("shoal ui")));
}

function frame() {
  const { page: name, model } = route(), page = PAGES[name], { fleet, me, trouble } = state;
  const shown = name === "models" && fleet?.models.find((other) => other.name === model);
  const live = page.ofFleet && fleet && (trouble ? pill(`As of ${Math.round(now() - fleet.now_s + fleet.age_ms / 1000)} s ago`, "warn") : pill(`Live · leader ${fleet.leader}`, "good"));
  document.title = `${shown ? model : page.title} · shoal`;
  return h(".frame",
    h("button.button.skip", { "data-click": "skip" }, "Skip to content"),
    h("aside", brand(),
      h("nav", pageNames().map((one) => h("a", { href: link(one), "aria-current": one === name && "page" }, icon(one), PAGES[one].title))),
      h(".account", h("", h("b", me.tenant), h("small", { title: `Key ${me.id}` }, seesFleet() ? "view key" : "own usage")), tool("theme", "Switch between light and dark"), tool("out", "Sign out"))),
    h("main", { id: `${name}/${model ?? ""}`, tabindex: -1 },
      h("header", h("", h("h1", shown ? model : page.title), shown && h("small", `${stateOf(fleet, shown)} · ${kindOf(shown)}`)), page.aside?.() ?? live),
      h("", { role: "alert" }, trouble && h(".banner", trouble)),
      page.show?.() ?? (fleet ? page.ofFleet(fleet) : h(".card", empty("Waiting for the leader…")))));
}

function render() {
  patch(document.getElementById("app"), h("", { id: "app" }, !state.key ? signInPage() : state.me ? frame() : empty(state.trouble || "Loading…")));
}

// ---- the router

async function request(path, options) {
  const headers = { Authorization: `Bearer ${state.key}`, "Content-Type": "application/json" };
  const response = await fetch(path, { headers, signal: AbortSignal.timeout(TIMEOUT_MS), ...options });
  if (response.ok) return response;
  const body = await response.json().catch(() => null);
  throw Object.assign(new Error(body?.error?.message ?? `The router answered with status ${response.status}.`), { status: response.status });
}

// A cursor may have more digits than a Number holds.
async function get(path, query) {
  const response = await request(query ? `${path}?${new URLSearchParams(query)}` : path);
  return JSON.parse((await response.text()).replace(/"next":(\d+)/, '"next":"$1"'));
}

async function getAll(path, query) {
  const pages = [];
  do pages.push(await get(path, { ...query, after: pages.at(-1)?.next ?? 0 }));
  while (+pages.at(-1).next);
  return pages;
}

// The loaders return what changes in `state`.

let waitingSince = null; // for a router's first answer of the leader

async function loadFleet() {
  const { page, model = "", find = "", from } = route();
  const query = { list: PAGES[page].list ?? "", model, find, from: +from || 0 };
  const fleet = await get("ui/fleet", query), isKnown = "age_ms" in fleet;
  waitingSince = isKnown ? null : waitingSince ?? Date.now();
  const age_ms = fleet.age_ms ?? Date.now() - waitingSince;
  const trouble = age_ms < STALE_MS ? ""
    : `No leader has answered the router ${fleet.router}. ${isKnown || state.fleet ? "This is the last known state. " : ""}Running replicas keep serving.`;
  return isKnown ? { fleet: { ...fleet, query }, trouble } : { trouble };
}

// After the first time, only the last hours are read again.
async function loadCosts() {
  const hours = hoursShown(), size = barHours(hours), hour = Math.floor(now() / 3600);
  const from = (Math.floor(hour / size) + 1) * size - hours, old = state.costs?.hours === hours ? state.costs : null;
  if (old && Date.now() - old.read < COSTS_MS) return {};
  const since = old ? Math.max(from, old.hour - 1) : from, query = { start_time: since * 3600 };
  const merged = (kind, rows) => [...(old?.[kind] ?? []).filter((row) => row.hour >= from && row.hour < since), ...rows];
  const costs = { hours, from, hour, read: Date.now() };
  if (seesFleet()) {
    const [tenants, nodes] = await Promise.all([getAll("ui/costs", query), getAll("ui/costs", { ...query, nodes: 1 })]);
    costs.tenants = merged("tenants", tenants.flatMap((page) => page.rows));
    costs.nodes = merged("nodes", nodes.flatMap((page) => page.rows));
    costs.missing = [...tenants, ...nodes].find((page) => page.missing)?.missing ?? old?.missing;
  } else {
    const rows = (await getAll("v1/usage", query)).flatMap((page) => page.data);
    costs.tenants = merged("tenants", rows.map((row) => ({ ...row, hour: row.start_time / 3600, amount: row.cost * MONEY_UNIT })));
  }
  return { costs };
}

async function loadModels() {
  const { chat } = state;
  if (chat.models?.length && !state.trouble) return {};
  chat.models = (await get("v1/models")).data.map((model) => model.id);
  if (!chat.models.includes(chat.model)) chat.model = chat.models[0] ?? "";
  return {};
}

let timer, round = 0;

// Shows what is known, loads what the page needs, and does so again while the tab is visible.
async function refresh() {
  const mine = ++round;
  clearTimeout(timer);
  render();
  if (!state.key) return;
  let changes;
  try {
    const me = state.me ?? { ...(await get("ui/key")), read: Date.now() };
    if (mine !== round) return;
    state.me = me;
    render();
    changes = { trouble: "", ...(await (PAGES[route().page].load ?? loadFleet)()) };
  } catch (error) {
    if (mine === round && error.status === 401) return useKey(null, error.message);
    changes = { trouble: error.status ? error.message : "The router does not answer. Trying again…" };
    if (error.status === 403) changes.me = null; // the key's scope has changed
  }
  if (mine !== round) return;
  Object.assign(state, changes);
  render();
  const isEager = waitingSince && Date.now() - waitingSince < POLL_MS;
  timer = setTimeout(() => document.hidden || refresh(), isEager ? FIRST_POLL_MS : POLL_MS);
}

function useKey(key, refusal = "") {
  state.chat.abort?.abort();
  Object.assign(state, { key, refusal, me: null, fleet: null, costs: null, trouble: "", chat: { models: null, model: "", turns: [], abort: null } });
  if (key) sessionStorage.setItem("key", key);
  else sessionStorage.removeItem("key");
  refresh();
  document.getElementById("key")?.focus();
}

// ---- what people do

let toastTimer;

const ACTIONS = {
  async copy(button) {
    const toast = document.getElementById("toast"), code = button.firstChild;
    try {
      await navigator.clipboard.writeText(code.textContent);
      toast.textContent = "Copied";
    } catch { // there is no such clipboard without HTTPS
      getSelection().selectAllChildren(code);
      toast.textContent = document.execCommand("copy") ? "Copied" : "Selected: copy it with the keyboard";
    }
    clearTimeout(toastTimer);
    toastTimer = setTimeout(() => toast.replaceChildren(), 1500);
  },
  theme() {
    const { dataset } = document.documentElement;
    const isDark = dataset.theme ? dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
    dataset.theme = isDark ? "light" : "dark";
    localStorage.setItem("theme", dataset.theme);
  },
  signIn() {
    const key = document.getElementById("key").value.trim();
    if (/^[!-~]+$/.test(key)) useKey(key);
    else useKey(null, "An API key has only ASCII letters, digits and punctuation.");
  },
  send() {
    const prompt = document.getElementById("prompt");
    if (state.chat.abort) return state.chat.abort.abort();
    if (prompt.value.trim()) send(prompt.value);
    prompt.value = "";
  },
  clear() {
    state.chat.abort?.abort();
    state.chat.turns = [];
    render();
    document.getElementById("prompt").focus();
  },
  locate(map, cell) { // the page of the list that has this node
    const at = Math.max(0, [...map.children].indexOf(cell));
    location.hash = link("nodes", { from: at - (at % PAGE_ROWS) });
  },
  out: () => useKey(null),
  skip: () => document.querySelector("main").focus(),
  turn: (button) => go({ from: +button.dataset.from }),
};

// `shoal ui` passes the key in the fragment, which must not stay in the address bar.
function arrive() {
  const key = location.hash.match(/^#key=([!-~]+)$/)?.[1];
  if (!key) return refresh();
  history.replaceState(null, "", location.pathname);
  useKey(key);
}

addEventListener("click", ({ target }) => {
  const button = target.closest("[data-click]");
  if (button) ACTIONS[button.dataset.click](button, target);
});
addEventListener("submit", (event) => {
  event.preventDefault();
  ACTIONS[event.target.dataset.submit]();
});
addEventListener("input", ({ target }) => {
  if (target.id === "find") go({ find: target.value, from: 0 });
  if (target.id !== "model") return;
  state.chat.model = target.value;
  render();
});
addEventListener("keydown", (event) => {
  const find = document.getElementById("find");
  if (event.target.id === "prompt" && event.key === "Enter" && !event.shiftKey && !event.isComposing) {
    event.preventDefault();
    if (!state.chat.abort) ACTIONS.send();
  } else if (event.key === "/" && find && event.target !== find) {
    event.preventDefault();
    find.focus();
  }
});
addEventListener("hashchange", () => {
  arrive();
  const find = document.getElementById("find");
  if (find) find.value = route().find ?? "";
  scrollTo(0, 0);
  if (document.activeElement === document.body) document.querySelector("main")?.focus({ preventScroll: true });
});
document.addEventListener("visibilitychange", () => document.hidden || refresh());

if (localStorage.getItem("theme")) document.documentElement.dataset.theme = localStorage.getItem("theme");
arrive();
