// All models, and one.

const recordOf = (list, model) => list.find((record) => record.model === model.name);

// Flex requests and batches are meant to wait for idle slots.
const waitingFor = (fleet, { name }) => sum(fleet.holdings.filter(({ model, tier }) => model === name && !["flex", "batch"].includes(tier)), (one) => one.waiting);

function stateOf(fleet, model, counts = []) {
  const adapter = model.base && recordOf(fleet.adapters, model);
  const host = model.base ? fleet.models.find((other) => other.name === model.base) : model, rest = host && recordOf(fleet.restings, host)?.rest;
  if (adapter?.reason) return "degraded";
  if (!host || adapter?.nodes > (adapter?.nodes_ready ?? 0)) return "starting";
  if (rest === 1) return "scaled to zero";
  if (host.restarts > 1) return "crashing";
  if (rest) return "waking";
  if (!host.wanted) return "stopped";
  if (!host.ready) return host.starting < host.wanted ? "unavailable" : "starting";
  if (host.ready < host.wanted) return "degraded";
  if (toneOfCounts(counts) === "bad") return counts.some((one) => one.status >= 500) ? "failing" : "refusing";
  return waitingFor(fleet, host) ? "full" : "serving";
}

// With their states and counts of requests: those in trouble first, then those that run.
function modelsOf(fleet) {
  const byModel = Map.groupBy(fleet.counts, (one) => one.model);
  return fleet.models.map((model) => {
    const counts = byModel.get(model.name) ?? [], standing = stateOf(fleet, model, counts);
    return { ...model, counts, standing, waiting: waitingFor(fleet, model), rank: ["bad", "warn", "busy", "good", "plain"].indexOf(toneOf(standing)) };
  }).sort((a, b) => a.rank - b.rank);
}

const kindOf = (model) => joined(model.base ? `adapter of ${model.base}` : model.engine, ...names(model.aliases).map((alias) => `alias ${alias}`));
// A rollout or a step down has more replicas than it wants for a while.
const readyOf = (model) => Math.min(model.ready, model.wanted);
const surplusOf = (model) => joined(model.ready > model.wanted && `${model.ready - model.wanted} extra`,
  model.outdated && `${model.outdated} outdated`, model.starting && `${model.starting} starting`);

const MODEL_COLUMNS = [
  ["Model", (model) => [modelLink(model.name), h("small", kindOf(model))], (model) => model.name],
  ["State", (model) => [pill(model.standing), model.waiting > 0 && h("small", `${count(model.waiting)} waiting`)], (model) => model.rank],
  ["Replicas", (model) => model.wanted > 0 && [meter(model.ready / model.wanted, `${readyOf(model)}/${model.wanted}`), h("small", surplusOf(model))], (model) => -model.ready],
  ["#Requests, 5 min", (model) => model.counts.length > 0 && count(total(model.counts)), (model) => total(model.counts)],
  ["#Failed", (model) => failedLink(model.counts, { model: model.name }), (model) => failures(model.counts)],
  ["#Tokens/s", (model) => model.ready > 0 && count(model.tokens_per_s), (model) => model.tokens_per_s],
  ["#TTFT p99", ({ minute }) => minute.p99_us && micros(minute.p99_us), (model) => model.minute.p99_us],
  ["#On target", ({ minute }) => minute.requests && toned(percent(inTime(minute)), toneOfShare(inTime(minute))), (model) => inTime(model.minute) ?? 1]];

const noModels = () => h(".card", empty("No model is deployed yet.", "shoal model add Qwen/Qwen3-0.6B"));

// The numbers of sched/release/rollout.h.
const PHASES = ["loading", "golden", "shadow", "canary", "all"];
const OUTCOMES = ["waiting", "running", "passed", "skipped", "failed", "aborted"];

function rolloutItem(rollout) {
  const steps = rollout.steps.map((step) => ({ ...step, phase: PHASES[step.phase ?? 0], outcome: OUTCOMES[step.outcome ?? 0] }));
  const current = steps[rollout.at ?? 0], isBack = toneOf(current.outcome) === "bad";
  const standing = isBack ? "rolled back" : current.phase === "all" && current.outcome === "passed" ? "done" : rollout.is_paused ? "paused" : rollout.is_held ? "held" : "running";
  const verbs = { paused: ["resume", "abort"], held: ["promote", "abort"], running: current.phase !== "all" && ["pause", "abort"] }[standing] || ["status"];
  return item([modelLink(rollout.model), pill(standing), h("small", `Rollout of change ${rollout.version}. `, sentence(rollout.waits_for))],
    verbs.map((verb) => command(`shoal deploy ${verb} ${word(rollout.model)}`)),
    h("ol.steps", steps.map((step) => h(`li.${toneOf(step.outcome)}`,
      h("b", step.phase, ["shadow", "canary"].includes(step.phase) && ` ${percent(step.permille / 1000)}`),
      h("small", step.outcome === "waiting" && isBack ? "not reached" : step.outcome, step.result?.detail && `: ${step.result.detail}`)))));
}

function scalingItem({ model, replicas = 0, replicas_min = 0, replicas_max, is_scheduled, scaled_reason, scaled_s, held }) {
  return item([modelLink(model), pill(`wants ${replicas} of ${replicas_min}–${replicas_max}`, held ? "warn" : "busy"),
    h("small", scaled_reason ? sentence(`${ago(scaled_s)} it ${scaled_reason}`) : "Its replicas follow the load. ", is_scheduled && "Its schedule sets this range. ", sentence(held))],
  command(`shoal model set ${word(model)} --replicas MIN..MAX`));
}

function restingItem({ model, rest, gave_way_to, lacks_room, waits_for_others, left_ms }) {
  const text = lacks_room ? "It can't wake: no node has room, and no model can be preempted."
    : waits_for_others ? "Another model must first finish its requests and make room."
    : rest === 1 ? "The next request wakes it." : left_ms ? `It should serve in about ${millis(left_ms)}.` : "";
  return item([modelLink(model), pill(["preempted", "scaled to zero", "waking"][rest ?? 0]), h("small", gave_way_to && `It was preempted by ${gave_way_to}. `, text)],
    command(rest === 1 ? `shoal model wake ${word(model)}` : `shoal model set ${word(model)} --priority N`));
}

function warmItem({ model, node, devices, wake_ms }) {
  const gpus = gpusOf({ devices });
  return item([modelLink(model), pill("warm", "good"),
    h("small", `A server sleeps on ${node}${gpus.length ? `, GPU ${gpus}` : ""}, and wakes in about ${millis(wake_ms)}.`)],
  command(`shoal model wake ${word(model)}`));
}

// What the cluster has decided by itself, and why. Of all models, only the last hour's, and rollouts under way.
function decisions(fleet, name) {
  const of = (list, isNews = () => false) => list.filter((record) => (name ? record.model === name : isNews(record)));
  const note = (text) => (record) => item([modelLink(record.model), pill(text), h("small", sentence(record.reason))], command(`shoal model show ${word(record.model)}`));
  const isRolledBack = (record) => fleet.rollouts.some((rollout) => rollout.model === record.model && rollout.version === record.version);
  const isRecent = (s) => now() - s < 3600;
  const list = [
    ...of(fleet.rollouts, ({ steps, at = 0 }) => !(steps[at].outcome > 1) || isRecent(steps[at].began_s)).sort((a, b) => b.version - a.version).map(rolloutItem),
    ...of(fleet.withdrawals).filter((record) => record.is_latest && !isRolledBack(record)).map(note("withdrawn")),
    ...of(fleet.demotions).map(note("demoted")),
    ...of(fleet.adapters).filter((adapter) => adapter.reason).map(note("degraded")),
    ...of(fleet.restings, (resting) => resting.rest !== 1).map(restingItem),
    ...of(fleet.warm_servers).map(warmItem),
    ...of(fleet.scalings, ({ replicas, held, scaled_s }) => replicas && (held || !scaled_s || isRecent(scaled_s))).map(scalingItem)];
  const limit = route().decisions ? list.length : 5;
  return list.length > 0 && card("Scaling and rollouts", list.length > limit && unfold("decisions", list.length), items(list.slice(0, limit)));
}

const unfold = (name, length) => h("button.more", { "data-click": "go", "data-to": JSON.stringify({ [name]: "all" }) }, `Show all ${length}`);

const waitStat = (minute) => ["Wait for a slot", micros(minute?.wait_p90_us), "p90, without flex", minute?.wait_p90_us > 5e6 ? "warn" : ""];
const latencyStat = (minute) => ["Time to first token", micros(minute?.p50_us),
  minute?.p99_us ? `median · p99 ${micros(minute.p99_us)}` : "none in the last minute", toneOfShare(inTime(minute))];

function definitionCard(model, { created_s, version, context_tokens, ttft_ms, settings }) {
  const { input = 0, cached, output = 0, pinned, ...others } = settings, shown = /^(engine|base|context|ttft_ms|replicas.*)$/;
  const prices = Object.entries({ input, cached, output, pinned }).map(([name, amount]) => amount != null && `${name} ${money((amount * 1e6) / MONEY_UNIT)}`);
  return card("Definition", command(`shoal model show ${word(model.name)}`), facts(
    model.base ? ["Adapter of", modelLink(model.base)] : ["Engine", model.engine],
    ["Context", context_tokens && plural(context_tokens, "token")], ["TTFT target", millis(ttft_ms)], ["Price per million", joined(...prices)],
    ["Version", version ? `change #${version}` : "the first"], ["Added", when(created_s)],
    ...Object.entries(others).filter(([name]) => !shown.test(name)).map(([name, value]) => [h("code", name), Array.isArray(value) ? names(value).join(", ") : `${value}`])));
}

function holdingsCard(fleet, name) {
  const list = fleet.holdings.filter(({ model }) => model === name);
  return list.length > 0 && card("Who holds this full model", null, facts(
    ...list.map(({ tenant = "shoal itself", tier, running = 0, waiting = 0, paused }) =>
      [`${tenant} (${tier})`, joined(`${count(running)} running`, `${count(waiting)} waiting`, paused && `${count(paused)} paused`)])));
}

// By what its replicas report now. `shoal advise` judges by the recorded traffic.
const LIMITS = [
  [(row) => row.warm_tokens > 0.8 * Math.max(row.pool_tokens, row.host_tokens ?? 0), "The prefix cache", "Conversations fill it, so turns wait or are computed again."],
  [(row) => row.waiting && row.kv_permille >= 900, "KV memory", "Running streams fill it, and others wait."],
  [(row) => row.waiting && row.requests - row.waiting >= row.slots, "Batch slots", "All are taken, and streams wait."],
  [(row) => row.waiting > 1, "Prefill", "Prompts wait for one another."]];

function limitCard(replicas, name) {
  const ready = replicas.filter((row) => row.has_load), [, title, text] = LIMITS.find(([has]) => 2 * ready.filter(has).length >= ready.length) ?? [];
  return ready.length > 0 && card("What limits it", command(`shoal advise ${word(name)}`), facts([title ?? "Nothing now", text ?? "Its replicas have room for more requests."]));
}

const GPU_TIME_MS = 60000, PART_COLORS = { idle: "c5", computed_before: "c2", alike: "c1", answered_before: "c0", left: "c3", useful: "c4" };

function gpuTimeCard(name) {
  const { data } = use("ui/gpu-time", { model: name }, { every: GPU_TIME_MS }), colorOf = (part) => `--color:var(--${PART_COLORS[part.name]})`;
  if (!data?.held_s || !data.answered) return null;
  const parts = data.parts.filter((part) => part.seconds >= 0.005 * data.held_s), silent = data.routers - data.answered;
  return card("Where its GPU time went", command(`shoal advise ${word(name)}`), h(".body",
    h(".shares", parts.map((part) => h("i", { title: part.what, style: `${colorOf(part)};flex:${part.seconds}` }))),
    h("ul.legend", parts.map((part) => h("li", h("i", { style: colorOf(part) }), `${part.what} `, h("b", percent(part.seconds / data.held_s)),
      part.tenant && part.name !== "useful" && [", mostly for ", tenantLink(part.tenant)]))),
    h("small", `By ${plural(data.requests, "request")}, from ${ago(data.since_s)} until now.`,
      silent > 0 && ` Those of ${plural(silent, "router")} are missing, so more seems idle than was.`)));
}

function modelPage(fleet, name) {
  const model = modelsOf(fleet).find((other) => other.name === name), task = use("ui/models", {}, { every: SLOW_POLL_MS }).data?.[name];
  if (!model) return [h(".card", empty("There is no such model.")), eventsCard(name)];
  return [{ badge: pill(model.standing) },
    stats(["Replicas", model.base ? "–" : `${readyOf(model)}/${model.wanted}`, model.base ? "those of its base" : surplusOf(model) || `${percent(model.kv_permille / 1000)} of KV cache in use`, model.ready < model.wanted ? "warn" : ""],
      ...requestStats(model.counts, { model: name }),
      ["Tokens per second", count(model.tokens_per_s), plural(model.requests, "open request")], waitStat(model.minute), latencyStat(model.minute)),
    problemsCard(failureProblems(fleet, model.counts)),
    decisions(fleet, name),
    !model.base && limitCard(fleet.replicas?.rows ?? [], name),
    !model.base && gpuTimeCard(name),
    holdingsCard(fleet, name),
    !model.base && replicasCard(fleet.replicas),
    latencyCharts(fleet),
    h(".columns", definitionCard(model, fleet.definition),
      card("Call it", task && more("Open the playground", link("playground", { model: name })), h(".body", codeBlock(asCurl(sampleCall(name, task)), "sh")))),
    eventsCard(name),
    commands(`shoal logs ${word(model.base || name)}`, !model.base && `shoal model set ${word(name)} --replicas N`, `shoal price set ${word(name)} --output PRICE`,
      !model.base && `shoal deploy ${word(name)} --path MODEL --canary 10%`)];
}

const modelsPage = (fleet) => (!fleet.models.length ? noModels() : [
  listCard("Models", MODEL_COLUMNS, { rows: modelsOf(fleet), hint: "Filter by name, engine or state", text: (model) => [model.name, model.standing, kindOf(model)] }),
  commands("shoal model add MODEL")]);
