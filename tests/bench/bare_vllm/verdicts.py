"""Turns the two runs of a load into rows of (figure, through shoal, directly, verdict). A row without a verdict only informs."""

import math

LATENCY_TIMES, LATENCY_PLUS_S, LATE_SHARE_MAX = 1.15, 0.1, 0.1
TOKEN_S, STRETCH, MAKES_WAY_S = 1e-4, 3, 0.4  # the least that a prompt's token takes; the others are as in sched/waiting.h and the proxy
FAILS, SLOW_HOST = "FAILS", "HOST TOO SLOW"
BILLED = ("prompt", "cached", "output")


def verdict(holds):
    return "ok" if holds else FAILS


def percentile(requests, figure, share):
    values = sorted(math.inf if one["error"] else one[figure] for one in requests)
    return values[math.ceil(share * len(values)) - 1]


def tokens_per_s(run):
    """Output tokens, over the time in which any request was open."""
    open_s = end_s = 0
    for one in sorted(run["requests"], key=lambda one: one["sent_s"]):
        begin_s, end_s = max(end_s, one["sent_s"]), max(end_s, one["sent_s"] + one["finish_s"])
        open_s += end_s - begin_s
    return sum(one["output"] for one in run["requests"]) / open_s


def prefills_s(requests: list[dict[str, float]]) -> list[float]:
    return sorted(TOKEN_S * (one["prompt"] - one["cached"]) for one in requests)


def client_rows(kind, shoal, direct):
    ours, theirs = sides = [[one for one in run["requests"] if one["kind"] == kind] for run in (shoal, direct)]
    may_wait = kind == "agent" and shoal["held_max"] > 0 and len(ours) > len(theirs)
    yield f"{kind}: requests", len(ours), len(theirs), ""
    passed_s = STRETCH * prefills_s(ours)[len(ours) // 2]
    for figure, name in (("ttft_s", "TTFT"), ("gap_s", "longest gap"), ("finish_s", "time to finish")):
        limit_s = LATENCY_TIMES * percentile(theirs, figure, 0.9) + LATENCY_PLUS_S + passed_s
        holds = percentile(ours, figure, 0.9) <= limit_s
        judged = "ok (held, with more turns)" if may_wait and not holds else f"{verdict(holds)} (p90 may be {limit_s:.2f})"
        cells = (", ".join(f"{percentile(side, figure, share):.2f}" for share in (0.5, 0.9, 1)) for side in sides)
        yield f"{kind}: {name}, s (p50, p90, max)", *cells, "" if figure == "gap_s" else judged


def bill_rows(shoal, direct):
    def counted(run):
        return [run["counted"][name] - sum(one[name] for one in run["requests"] if one["bypasses"]) for name in BILLED]

    def cell(counts):
        return ", ".join(map(str, counts))

    yield "servers' count (prompt, cached, output)", cell(counted(shoal)), cell(counted(direct)), ""
    bills = {"usage in responses": [sum(one[name] for one in shoal["requests"] if not one["bypasses"]) for name in BILLED],
             "usage in `shoal cost`": [shoal["charged"][name] for name in BILLED]}
    # A server counts a paused stream's prompt again, but it is billed as if it had run through. Only vLLM counts the pause itself.
    has_pauses = shoal["counted"]["preemptions"] > 0 or counted(shoal)[0] > counted(direct)[0]
    # A prompt that has made way finds its own blocks, which earn no discount.
    resumed_max = sum(seconds for seconds in prefills_s(shoal["requests"]) if seconds > MAKES_WAY_S) / TOKEN_S
    for name, bill in bills.items():
        prompt, cached, output = (theirs - ours for theirs, ours in zip(counted(shoal), bill))
        # SGLang counts what a stream wrote before a pause as the next call's prompt, and not as output.
        holds = prompt == -output >= 0 and 0 <= cached <= resumed_max
        yield name, cell(bill), "", verdict(holds or (has_pauses and bill == counted(direct)))
    yield "streams moved, which servers may count twice", shoal["moved"], "", ""


def rows_of(load, engine, shoal, direct):
    runs = (shoal, direct)
    for kind in sorted({one["kind"] for one in shoal["requests"]}):
        yield from client_rows(kind, *runs)
    ours, theirs = map(tokens_per_s, runs)
    ratio = ours / theirs if theirs else math.nan
    yield "output tokens/s", f"{ours:.1f}", f"{theirs:.1f}", f"{verdict(ratio >= load.throughput_min)} ({ratio:.3f}, at least {load.throughput_min})"
    failed = [sum(bool(one["error"]) for one in run["requests"]) for run in runs]
    yield "failed requests", *failed, verdict(not any(failed))
    findings = [sum(not (engine in load.fills_cache and "KV cache is full" in text) for text in run["findings"]) for run in runs]
    yield "findings", *findings, verdict(findings[0] == 0)
    yield from bill_rows(*runs)
    yield "most streams held for full caches", shoal["held_max"], "", ""
    yield "steps, preemptions", *(f"{run['counted']['steps']}, {run['counted']['preemptions']}" for run in runs), ""
    late = [run["counted"]["late_s"] / (run["counted"]["busy_s"] or 1) for run in runs]
    yield "late_s over busy_s", *(f"{share:.3f}" for share in late), SLOW_HOST if max(late) > LATE_SHARE_MAX else "ok"
