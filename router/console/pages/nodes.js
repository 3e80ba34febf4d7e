// All nodes, and one.

const HEALTHS = { s: "serving", i: "idle", o: "out of service", f: "faulty" }; // the letters of node_map
const nodesWith = (fleet, letters) => [...fleet.node_map].filter((letter) => letters.includes(letter)).length;

function nodeMap(fleet, aside) {
  const total = fleet.node_map.length, cell = total > 1200 ? 5 : total > 200 ? 8 : total > 40 ? 16 : 24;
  return card(plural(total, "node"), aside, h(".body",
    h(".map", { style: `--cell:${cell}px`, "aria-hidden": true, "data-click": "locate" }, [...fleet.node_map].map((letter) => h(`i.${letter}`))),
    h("ul.legend", Object.entries(HEALTHS).map(([letter, name]) => h("li", h(`i.${letter}`), `${count(nodesWith(fleet, letter))} ${name}`)))));
}

const nodePill = (row) => pill(row.state === "resting" ? "maintenance" : row.state);
const labelTags = (node) => node.labels?.map(({ name }) => h("a.tag", { href: link("nodes", { find: name }) }, name));

function devicesCell({ devices_used = 0, inventory: { devices, cores, cpu_path } = {} }) {
  if (!devices) return cores && [plural(cores, "core"), h("small", cpu_path)];
  const kinds = new Set(devices.map((device) => device.kind ?? size(device.memory_bytes)));
  return [meter(devices_used / devices.length, `${devices_used}/${devices.length} GPUs`), h("small", [...kinds].join("; "))];
}

// A row is a status_row, a node_report and the memory that is placed there.
const NODE_COLUMNS = [
  ["Node", ([row]) => [nodeLink(row.name), h("small", row.address), h("small", row.reason)], "name"],
  ["State", ([row]) => nodePill(row), "state"],
  ["~Devices", ([, node]) => devicesCell(node), "devices"],
  ["~Memory placed", ([, { inventory }, placed]) => inventory?.memory_bytes && meter(placed / inventory.memory_bytes, `${size(placed)} of ${size(inventory.memory_bytes)}`), "memory"],
  ["Labels", ([, node]) => labelTags(node)],
  ["#Replicas", ([, node]) => count(node.replicas), "replicas"],
  ["#Per hour", ([, node]) => node.price_hour && money(node.price_hour / MONEY_UNIT), "price"]];

const nodesPage = (fleet) => [
  nodeMap(fleet),
  listCard("Workers", NODE_COLUMNS, { page: fleet.nodes, hint: "Filter by name, label or state" }),
  card("Coordinators and routers", null, table(["Member", "State", "~Address", "#Disk free"], fleet.members.rows.map((row) => [
    [h("b", row.name), h("small", joined(row.role, ...names(row.labels))), h("small", row.reason)], pill(row.state), row.address, row.disk && size(row.disk.free_bytes)])))];

function gpuTile(device, i, load, placements, warm, isUp) {
  const sleepers = warm.filter((one) => gpusOf(one).includes(i)).map((one) => h("p", modelLink(one.model), " is warm", one.gpu_bytes && `, and keeps ${size(one.gpu_bytes)}`));
  const replicas = placements.filter((one) => gpusOf(one).includes(i)).map((one) => replicaLink(one.replica));
  const health = device.fault ? "unhealthy" : [isUp ? "healthy" : "unknown", "held out", "cordoned"][device.cordon ?? 0];
  return h("li", h("header", h("b", { title: device.uuid }, `GPU ${i}`), pill(health)), h("small", joined(device.kind, size(device.memory_bytes))),
    load && h("small", joined(`${load.busy_percent ?? 0}% busy`, `${size(load.used_bytes)} in use`, load.celsius && `${load.celsius} °C`)),
    replicas.length ? h("p", spaced(replicas)) : !sleepers.length && h("p", h("span.soft", "No replica")), sleepers, h("small.toned.bad", device.fault),
    device.foreign_bytes && h("small.toned.warn", `Other processes hold ${size(device.foreign_bytes)}`));
}

function nextForNode({ name, state }) {
  if (["asleep", "waking", "queued", "stuck"].includes(state)) return `shoal node set ${word(name)} --power manual`;
  const verb = state === "cordoned" ? "uncordon" : ["draining", "drained", "resting"].includes(state) ? "undrain" : "drain";
  return state !== "down" && `shoal node ${verb} ${word(name)}`;
}

function nodePage(fleet, name) {
  if (!fleet.nodes.count) return [h(".card", empty("There is no such node.")), eventsCard(name)];
  const [[row, node, placed]] = fleet.nodes.rows, { devices, ...has } = node.inventory ?? {}, isDown = row.state === "down";
  const warm = fleet.warm_servers.filter((one) => one.node === name);
  const last = useEvents(name).data?.findLast((event) => ["up", "down"].includes(event.kind)), since = last?.kind === row.state && last.wall_s;
  return [{ badge: nodePill(row) },
    banner(isDown ? sentence(since ? `Down since ${utc(since, 19)} UTC: ${last.reason}` : "It is down") + "Look at the agent on its host." : sentence(row.reason), isDown ? "bad" : "warn"),
    stats(["Replicas", count(node.replicas), since && `${row.state} for ${span(now() - since)}`],
      devices ? ["GPUs in use", `${node.devices_used ?? 0}/${devices.length}`, plural(has.cores, "core")] : ["Cores", has.cores ?? "–", has.cpu_path],
      ["Memory placed", size(placed), has.memory_bytes && `of ${size(has.memory_bytes)}`],
      ["Disk free", has.models_free_bytes ? size(has.models_free_bytes) : "–", "for model files"]),
    commands(!isDown && `shoal logs ${word(name)}`, `shoal node show ${word(name)}`, "shoal doctor", nextForNode(row)),
    devices && card("GPUs", command(`shoal node cordon ${word(name)} --gpu N`), h("ul.tiles", devices.map((device, i) => gpuTile(device, i, has.device_loads?.[i], fleet.placements, warm, !isDown)))),
    replicasCard(fleet.replicas),
    card("Details", null, facts(["Host", node.host], ["Version", has.version], ["Processor", has.cpu], ["Labels", labelTags(node)],
      ["Preflight", [null, "running", "passed", "failed"][has.fitness]],
      ["Engines", ["shoal", ...(has.kinds ?? []).map((kind) => `${kind.name} ${kind.version ?? ""}`)].join(", ")],
      ["Clock offset", has.clock_known && millis(Math.abs(has.clock_offset_s ?? 0) * 1000)], ["Power", node.power && "automatic"],
      ["Price per hour", node.price_hour && money(node.price_hour / MONEY_UNIT)])),
    eventsCard(name)];
}
