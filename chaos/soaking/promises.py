"""The promises of a soak, each a function of its record. docs/internals/soak.md says what they allow."""
import bisect
import math
import signal
from collections import Counter
from dataclasses import dataclass, field
from typing import TypeVar

from chaos.soaking.record import LINE_TOKENS_MAX, MAX_TOKENS, ROUTERS, Answer, Batch, Fault, Json, Record

T = TypeVar("T")
STATUS_LAG_S = 5  # `status` may name a trouble so much earlier or later than a client meets it
REPLACE_S = 60  # after a fault, until a substitute is placed
STOPS_ENGINES = ("kill", "reboot", "crash", "cut", "pause", "stall", "wall", "plague", "break")
UNBILLED_S, UNBILLED_ALONE_S = 2, 62  # before a router's reboot, with and without a leader, by docs/reference/accounting.md
GROWTH_MIN_S = 120
DESCRIPTORS_PER_REPLICA = 4  # at a router: the connection, and one for each of its three ZeroMQ sockets
GROWTH_ALLOWED = {"Memory (MiB)": 4, "Descriptors": 4, "Disk (MiB)": 16}  # from one quarter of a life to the next


@dataclass
class Verdict:
    promise: str
    unit: str
    checked: int = 0
    breaches: list[tuple[float, str]] = field(default_factory=list)

    def check(self, holds: object, at: float, otherwise: str) -> None:
        self.checked += 1
        if not holds:
            self.breaches.append((at, otherwise))


def last_line(text: str) -> str:
    return text.strip().rpartition("\n")[2]


def around(samples: list[tuple[float, T]], begin: float, end: float) -> list[T]:
    """Those of that time, with the one before and the one after."""
    first, last = (bisect.bisect(samples, at, key=lambda sample: sample[0]) for at in (begin, end))
    return [value for _, value in samples[max(first - 1, 0):last + 1]]


def setting(export: Json | None, section: str, name: str, key: str) -> str | list[str]:
    return (((export or {}).get(section) or {}).get(name) or {}).get(key, "")


def replicas(status: Json) -> list[Json]:
    return [row for row in status["rows"] if row["role"] == "replica"]


def models_in_trouble(status: Json) -> set[str]:
    """A model that has a ready replica is not, whatever its others do."""
    ready = {row["model"] for row in replicas(status) if row["state"] == "ready" and row.get("rollout") != "retired"}
    return ({row["model"] for row in replicas(status)} - ready
            | {one["model"] for one in status["resting"] if one["lacks_room"] or one["gave_way_to"]}
            | {one["model"] for one in status["adapters"] if one["reason"] or one["nodes_ready"] == 0 < one["nodes"]})


def models_behind(record: Record, called: str, begin: float, end: float) -> set[str]:
    """Those that answer to the name, and their bases."""
    models = {called}
    for export in filter(None, around(record.exports, begin, end)):
        for name, model in (export.get("models") or {}).items():
            if called in (name, *model.get("aliases", [])):
                models |= {name, model.get("base", name)}
    return models


def is_named(record: Record, tenant: str, called: str, begin: float, end: float) -> bool:
    """Whether `status` had the tenant in trouble, or a model behind the name."""
    models = models_behind(record, called, begin, end)
    return any(models & models_in_trouble(status)
               or any(one["tenant"] == tenant and one["model"] in (None, *models) for one in status.get("unserved", []))
               for status in around(record.statuses, begin - STATUS_LAG_S, end + STATUS_LAG_S))


def describe(answer: Answer) -> str:
    return f"{answer.tenant} asked {answer.router} for {answer.model}: {answer.status} {answer.id}".strip()


def processes(record: Record) -> Verdict:
    verdict = Verdict("No process ends unasked", "exits")
    for at, program, line in record.log:
        faults, number = record.faults_during(at, at), int(line.get("signal", 0))
        said = f"{program}: " + " ".join(f"{name}={value}" for name, value in list(line.items())[3:])
        if line["event"] == "ended":
            is_asked = any(one.kind in ("kill", "restart", "mute", "reboot", "skew") and one.target == line["name"] for one in faults)
            verdict.check(number == signal.SIGKILL and is_asked, at, said)
        elif line["event"] in ("engine_fenced", "engine_exited"):  # agents kill an engine that reports a failed start
            was_ready = any((row["name"], row.get("node"), row["state"]) == (line["job"], program, "ready")
                            for status in around(record.statuses, at, at)[:1] for row in replicas(status))
            is_poisoned = any(one.begin <= at <= one.end + record.settle_s and line["job"].startswith(f"{one.model}/")
                              for one in record.deadlies)
            is_orderly = number == signal.SIGTERM or (number, line.get("status")) == (0, "0")
            verdict.check(is_orderly or (number in (0, signal.SIGKILL) and (any(one.target == program for one in faults) or is_poisoned or not was_ready)), at, said)
    for command in record.commands:
        watches = command.code == 124 and any(one["state"] not in ("done", "rolled back")  # a rollout may take hours
                                              for status in around(record.statuses, command.end, command.end) for one in status["rollouts"])
        verdict.check(command.code in (0, 1, 3, 4, 5, 6) or watches, command.begin, f"shoal {' '.join(command.words)}: exit {command.code}")
    return verdict


def whole_answers(record: Record) -> Verdict:
    verdict = Verdict("Answers that succeed are whole", "answers")
    for answer in (answer for answer in record.answers if not answer.error):
        tokens = answer.usage.get("completion_tokens", math.inf)
        is_whole = (answer.finish, tokens) == ("length", answer.max_tokens) or (answer.finish == "stop" and tokens <= answer.max_tokens)
        verdict.check(answer.is_done and is_whole, answer.begin,
                      f"{describe(answer)}, finish_reason {answer.finish!r}, usage {answer.usage}, [DONE] {answer.is_done}")
    return verdict


def lacks_quorum(record: Record, begin: float, end: float) -> bool:
    return len({fault.target for fault in record.faults_during(begin, end) if fault.target.startswith("c")}) > 1


def is_back(record: Record, fault: Fault, at: float) -> bool:
    """Whether a router has served a request since its fault. After a cut, its connections return one by one."""
    return fault.kind != "cut" and fault.end + 2 < at and any(
        one.router == fault.target and not one.error and fault.end < one.begin and one.end + 2 < at for one in record.answers)


def excuse(record: Record, answer: Answer) -> str:
    """Why the request could have failed, whatever became of it. "": it is judged strictly."""
    faults = record.faults_during(answer.begin, answer.end)
    if any(fault.kind == "lossy" or (fault.target == answer.router and not is_back(record, fault, answer.begin)) for fault in faults):
        return "by a fault of their router or network"
    struck = {fault.target: fault.begin for fault in faults if answer.begin < fault.end + STATUS_LAG_S
              if fault.kind in STOPS_ENGINES and (fault.kind != "wall" or fault.detail in ("", answer.router))}
    models = models_behind(record, answer.model, answer.begin, answer.end)
    export = next(filter(None, (export for at, export in reversed(record.exports) if at <= answer.end)), None)
    rule = str(setting(export, "tenants", answer.tenant, "within"))
    is_leaderless = lacks_quorum(record, answer.begin, answer.end)
    for status in around(record.statuses, answer.begin, answer.end):
        rows = [row for row in replicas(status) if row["model"] in models
                and (not rule or "node" not in row or rule in setting(export, "nodes", row["node"], "labels"))]
        lost = [struck[row["node"]] for row in rows if row.get("node") in struck]
        if any(row["state"] == "ready" and row["node"] not in struck for row in rows):
            continue
        if (is_leaderless and models & set((export or {}).get("models") or {})) or (lost and answer.begin < max(lost) + REPLACE_S):
            return "for lack of a replica"
        if lost and len(lost) == len(rows) and not rule and has_free_node(status, {fault.target for fault in faults}) and not any(
                setting(export, "models", model, "on") for model in models):
            return ""  # naming the loss does not excuse that nothing replaces it
    return "for lack of a replica" if is_named(record, answer.tenant, answer.model, answer.begin, answer.end) else ""


def has_free_node(status: Json, faulty: set[str]) -> bool:
    return any((row["role"], row["state"], row["reason"]) == ("node", "up", "") and row["name"] not in faulty for row in status["rows"])


def is_deserved(record: Record, answer: Answer) -> bool:
    """Whether the settings call for this refusal."""
    exports = around(record.exports, answer.begin - STATUS_LAG_S, answer.end)

    def has(word: str) -> bool:
        return any(export is None or word in str((export.get("tenants") or {}).get(answer.tenant)) for export in exports)

    if "outside_region" in answer.error:
        return any(export is None or setting(export, "tenants", answer.tenant, "within") not in ("", ROUTERS[answer.router]) for export in exports)
    if "budget_unavailable" in answer.error:
        return any(not fault.target.startswith("n") for fault in record.faults_during(answer.begin, answer.end))
    if "key_blocked" in answer.error:
        return sum(one.lines or 1 for one in record.deadlies if one.tenant == answer.tenant and one.begin < answer.end) > 1
    if "insufficient_quota" in answer.error:
        return has("budget")
    if answer.status == 429 or "rate_limit_exceeded" in answer.error:
        return has("limit")
    return (400 <= answer.status < 500 and answer.status != 401) or (answer.status == 200 and '"invalid_request_error"' in answer.error)


def refusals(record: Record) -> Verdict:
    verdict = Verdict("A request fails only by its settings, a fault that touched it, or a lack of replicas", "requests")
    for answer in record.answers:
        why = excuse(record, answer)
        if not why or (answer.status == 0 and "router" not in why):
            verdict.check(not answer.error or is_deserved(record, answer), answer.begin, f"{describe(answer)} {answer.error}")
    return verdict


def truth(record: Record) -> Verdict:
    verdict = Verdict("`status` calls no replica ready that routers can't use", "statuses")
    for at, status in record.statuses:
        gone = {fault.target for fault in record.faults if fault.begin + record.settle_s < at < fault.end
                and (fault.kind in ("kill", "pause", "cut") or (fault.kind, fault.detail) == ("wall", ""))}
        if gone and all(fault.target.startswith("n") or fault.begin + record.settle_s < at < fault.end for fault in record.faults_during(at, at)):
            wrong = [row["name"] for row in replicas(status) if row["state"] == "ready" and row["node"] in gone]
            verdict.check(not wrong, at, f"{wrong} are ready, although {sorted(gone)} can't be reached")
    return verdict


def isolation(record: Record) -> Verdict:
    verdict = Verdict("No tenant gets another's cached tokens", "prompts")
    for tenant, kind in {(answer.tenant, answer.kind) for answer in record.answers if answer.kind in ("shared", "pinned")}:
        first, *later = sorted((one for one in record.answers if (one.tenant, one.kind) == (tenant, kind)), key=lambda one: one.begin)
        if not first.error and not (later and later[0].begin < first.end):
            cached = first.usage.get("prompt_tokens_details", {}).get("cached_tokens", 0)
            verdict.check(cached == 0, first.begin, f"{describe(first)} had {cached} cached tokens of a prompt that was new to it")
    return verdict


def containment(record: Record) -> Verdict:
    verdict = Verdict("Deadly requests are contained", "requests")
    for one in record.deadlies:
        exports = around(record.exports, one.begin - record.settle_s, one.end)
        is_changed = len({str(((export or {}).get("models") or {}).get(one.model)) for export in exports}) > 1
        has_trial = any(row["model"] == one.model and row.get("rollout")
                        for status in around(record.statuses, one.begin, one.end) for row in replicas(status))
        if not (is_changed or has_trial or record.faults_during(one.begin, one.end)):
            nodes = [node for at, node, line in record.log if one.begin <= at <= one.end and line["event"] == "engine_exited"
                     and line["job"].startswith(f"{one.model}/")]
            verdict.check(one.kills <= (6 if one.lines else 3 + (len(set(nodes[:3])) == 1)), one.begin,
                          f"one {'batch' if one.lines else 'request'} killed {one.kills} servers of {one.model}")
    for answer in (answer for answer in record.answers if "request_quarantined" in answer.error and answer.kind != "deadly"):
        verdict.check(False, answer.begin, f"{describe(answer)} was harmless, and quarantined")
    return verdict


def may_go_unbilled(record: Record, answer: Answer) -> bool:
    for reboot in (fault for fault in record.faults if (fault.kind, fault.target) == ("reboot", answer.router)):
        was_alone = any(fault is not reboot and not fault.target.startswith("n") and fault.begin < reboot.begin and answer.begin < fault.end
                        for fault in record.faults)
        if answer.begin < reboot.end and reboot.begin < answer.end + (UNBILLED_ALONE_S if was_alone else UNBILLED_S):
            return True
    return False


def charges(record: Record) -> Verdict:
    verdict = Verdict("Charges equal what clients received", "sums")
    if record.cost is None:
        verdict.check(False, record.end, "`shoal cost` did not answer")
        return verdict
    billed = {row["tenant"]: row for row in record.cost}
    for tenant in sorted({*billed, *(one.tenant for one in record.answers), *(one.tenant for one in record.batches)}):
        answers = [answer for answer in record.answers if answer.tenant == tenant]
        batches = [batch for batch in record.batches if batch.tenant == tenant]
        usages = [one.usage for one in answers if not one.error] + [usage for one in batches for _, usage in one.results or []]
        cut = [one for one in answers if one.error and one.status in (0, 200) and "ConnectionRefused" not in one.error]
        unread = sum(batch.lines for batch in batches if batch.results is None)
        for column, name, slack in (("input_tokens", "prompt_tokens", sum(one.prompt_bytes + 1 for one in cut) + unread * LINE_TOKENS_MAX),
                                    ("output_tokens", "completion_tokens", sum(one.max_tokens for one in cut) + unread * MAX_TOKENS)):
            charged, received = billed.get(tenant, {}).get(column, 0), sum(usage.get(name, 0) for usage in usages)
            lost = sum(one.usage.get(name, 0) for one in answers if may_go_unbilled(record, one))
            verdict.check(received - lost <= charged <= received + slack, record.end,
                          f"{tenant} was charged {charged} {column}, received {received}, and at most {slack} were cut off")
    return verdict


def amounts(record: Record) -> Verdict:
    """Between the lowest and the highest price that could apply to each answer."""
    verdict = Verdict("Amounts equal the tokens received times their prices", "sums")
    for row in record.cost or []:
        answers = [answer for answer in record.answers if answer.tenant == row["tenant"]]
        if any(batch.tenant == row["tenant"] for batch in record.batches) or any(
                one.kind in ("pinned", "same") or (one.error and one.status in (0, 200)) for one in answers):
            continue
        least = most = 0.0
        for answer in (answer for answer in answers if not answer.error):
            known = min([answer.begin - STATUS_LAG_S, *(fault.begin for fault in record.faults_during(answer.begin, answer.end))])
            cached = answer.usage.get("prompt_tokens_details", {}).get("cached_tokens", 0)
            tokens = {"input": answer.usage["prompt_tokens"] - cached, "cached": cached, "output": answer.usage["completion_tokens"]}
            costs = [sum(count * float(model.get("price", {}).get(name, 0)) for name, count in tokens.items()) / 1e6
                     for export in around(record.exports, known, answer.end) for model in ((export or {}).get("models") or {}).values()]
            least, most = least + (0 if may_go_unbilled(record, answer) else min(costs, default=0)), most + max(costs, default=math.inf)
        verdict.check(least - 1e-6 <= float(row["amount"]) <= most + 1e-6, record.end,
                      f"{row['tenant']} was charged {row['amount']} for answers worth {least:.6f} to {most:.6f}")
    return verdict


def rate_limits(record: Record) -> Verdict:
    """A minute's quota may be saved up. Without a leader each router has the whole limit."""
    verdict = Verdict("No tenant exceeds its limit of requests", "answers")
    saved: dict[str, tuple[float, float]] = {}  # by tenant: minutes of quota, and when
    for answer in sorted((one for one in record.answers if not one.error), key=lambda one: one.begin):
        limit, *others = {(((export or {}).get("tenants") or {}).get(answer.tenant) or {}).get("limits", {}).get("requests")
                          for export in around(record.exports, answer.begin - STATUS_LAG_S, answer.end)}
        minutes, then = saved.pop(answer.tenant, (1, 0))
        if isinstance(limit, int) and not others and all(one.target.startswith("n") for one in record.faults_during(answer.begin, answer.end)):
            minutes = min(minutes + (answer.begin - then) / 60, 1) - 1 / limit
            saved[answer.tenant] = minutes, answer.begin
            verdict.check(minutes >= -len(ROUTERS) / limit - (answer.end - answer.begin) / 60, answer.begin,
                          f"{describe(answer)} beyond {limit} requests a minute")
    return verdict


def regions(record: Record) -> Verdict:
    verdict = Verdict("Confined tenants are answered inside their region", "answers")
    for end, router, line in record.log:
        if line["event"] != "request" or line["status"] != "200" or "replica" not in line:
            continue
        begin = end - int(line["total_ms"]) / 1000
        known = min([begin, *(fault.begin for fault in record.faults_during(begin, end))])  # a router may have missed changes since
        exports = around(record.exports, known, end)
        rule, *others = {str(setting(export, "tenants", line["tenant"], "within")) for export in exports}
        if rule and not others:
            nodes = {row["node"] for status in around(record.statuses, known, end) for row in replicas(status)
                     if row["name"] == line["replica"] and "node" in row}
            is_inside = not nodes or any(rule in setting(export, "nodes", node, "labels") for node in nodes for export in exports)
            verdict.check(ROUTERS[router] == rule and is_inside, begin,
                          f"{line['tenant']}, within {rule}, was answered by {router} and {line['replica']} on {sorted(nodes)}")
    return verdict


def plans(record: Record) -> Verdict:
    verdict = Verdict("`plan` agrees with `apply`", "files")
    for plan, apply, again in record.applies:
        if 4 in (plan.code, apply.code) or record.faults_during(plan.begin, apply.end):
            continue
        is_unforeseeable = any(words in apply.err for words in ("pass --yes to confirm", "was withdrawn", "was rolled back"))
        agrees = apply.code == 1 if plan.code == 1 else apply.code != 1 or (plan.code == 3 and is_unforeseeable)
        verdict.check(agrees and (again is None or again.code in (0, 4)), plan.begin,
                      "; ".join(f"{one.words[0]} exited with {one.code}: {last_line(one.err or one.out)}" for one in (plan, apply, again) if one))
    return verdict


def batch_lines(record: Record) -> Verdict:
    verdict = Verdict("Each batch line has one result", "batches")
    for batch in record.batches:
        if batch.results or (batch.results is not None and batch.state == "completed"):
            got, wanted = Counter(name for name, _ in batch.results), Counter(map(str, range(batch.lines)))
            verdict.check(got == wanted, batch.begin, f"{batch.id} lacks {list(wanted - got)[:9]} and repeats {list(got - wanted)[:9]}")
    return verdict


def open_batches(record: Record) -> list[Batch]:
    return [batch for batch in record.batches if batch.end == math.inf and batch.state != "out of reach"]


def unfinished(record: Record, since: float) -> list[str]:
    """What has neither ended nor names its cause in the latest status, which must be newer than `since`."""
    if not record.statuses or record.statuses[-1][0] < since:
        return ["`shoal status` does not answer"]
    at, status = record.statuses[-1]
    rollouts = [one for one in status["rollouts"] if one["state"] not in ("done", "rolled back")]
    explained = {one["model"] for one in rollouts} | {row["model"] for row in replicas(status) if row["reason"]}
    left = [f"the rollout of {one['model']} names nothing that it waits for" for one in rollouts
            if not one["waits_for"] and one["state"] != "paused"]
    left += [f"{row['role']} {row['name']} is {row['state']}" for row in status["rows"] if row.get("node", row["name"]) not in record.abandoned
             if row["state"] in ("down", "silent", "suspect") or (row["role"] == "replica" and row["state"] != "ready" and not row["reason"])]
    left += [f"replica {row['name']} is still marked {row['rollout']}" for row in replicas(status)
             if "rollout" in row and row["model"] not in explained]
    left += [f"adapter {one['model']} is still on trial" for one in status["adapters"]
             if one["on_trial"] and not one["reason"] and explained.isdisjoint((one["model"], one["base"]))]
    return left + [f"batch {batch.id} of {batch.tenant} is {batch.state}, with {batch.done} of {batch.lines} lines since {batch.moved:.0f} s"
                   for batch in open_batches(record) if not any(is_named(record, batch.tenant, model, at, at) for model in batch.models)]


def endings(record: Record) -> Verdict:
    return Verdict("Once healed, everything ends or names its cause", "cluster", 1, [(record.end, one) for one in record.unfinished])


def beyond_replicas(record: Record, descriptors: list[tuple[float, float]]) -> list[tuple[float, float]]:
    """A router's descriptors, less those that the ready replicas need."""
    ready = [(at, sum(row["state"] == "ready" for row in replicas(status))) for at, status in record.statuses]
    return [(at, count - DESCRIPTORS_PER_REPLICA * min(around(ready, at, at), default=0)) for at, count in descriptors]


def growth(record: Record) -> Verdict:
    """A leak raises even the lowest value of each quarter of a life; load and caches that fill up don't."""
    verdict = Verdict("Memory, descriptors and disk stay bounded", "series")
    for measure, owners in record.resources.items():
        for owner, samples in owners.items():
            series = beyond_replicas(record, samples) if measure == "Descriptors" and owner.split()[0] in ROUTERS else samples
            if len(series) >= 4 and series[-1][0] - series[0][0] >= GROWTH_MIN_S:
                floors = [min(value for _, value in series[i * len(series) // 4:(i + 1) * len(series) // 4]) for i in range(4)]
                verdict.check(any(later - earlier <= GROWTH_ALLOWED[measure] for earlier, later in zip(floors, floors[1:])),
                              series[-1][0], f"{measure} of {owner} keeps rising: " + ", ".join(f"{floor:.0f}" for floor in floors))
    return verdict


def judge(record: Record) -> list[Verdict]:
    return [promise(record) for promise in (processes, whole_answers, refusals, truth, isolation, containment, charges, regions, plans,
                                            amounts, rate_limits, batch_lines, endings, growth)]
