"""Kills engines and agents in the middle of streams, and compares the result with an undisturbed run."""

import os
import signal

from tests.e2e.cluster import wait_for
from tests.e2e.streams import BEGUN_MIN, MID_GENERATION_MIN, run, until


def streams_of(cluster):
    """{node: streams in the middle of generation on its replica, by the router's own count}, from /metrics."""
    metrics = cluster.metrics()
    return {node: metrics.get(f'shoal_replica_own_begun{{replica="{cluster.replica_on(node)}"}}', 0)
            for node in ("n1", "n2")}


def victims(cluster, node, kind):
    engine, agent = cluster.engine(node), cluster.child(node)
    return {"engine": [engine], "agent": [agent], "both": [agent, engine]}[kind]


def kill_round(cluster, undisturbed, kind):
    """Streams can end between the count and the kill. Such a kill must go unnoticed too, but does not end the round.
    Stopping the engine for the count would not do: its agent kills a stopped engine at once."""
    wait_for(f"a kill after which {MID_GENERATION_MIN} streams were resumed",
             lambda: kill_once(cluster, undisturbed, kind) >= MID_GENERATION_MIN or kind == "agent", timeout=10)


def kill_once(cluster, undisturbed, kind):
    """Returns how many streams were resumed.

    Once the streams are under way, kills on the node that has more of them; compares everything with the
    undisturbed run. What is under way, the router says: on a busy machine this client is slower than the engines. An
    agent that is killed again before it was heard adds up to a node that is down, whose engine does not survive."""
    cluster.ready(2)
    wait_for("heartbeats of both nodes", lambda: [row["state"] for row in cluster.rows("node").values()] == ["up", "up"])
    before = cluster.metric("shoal_streams_resumed_total")
    seen = {}

    async def disturb(round_, tasks):
        def under_way():
            seen["streams"] = streams_of(cluster)
            seen["node"] = max(seen["streams"], key=seen["streams"].get)
            return seen["streams"][seen["node"]] >= BEGUN_MIN

        await until("enough streams under way on a node", under_way)
        seen["engine"] = cluster.engine(seen["node"])
        for pid in victims(cluster, seen["node"], kind):
            os.kill(pid, signal.SIGKILL)

    disturbed = run(cluster, undisturbed.requests, disturb)
    resumed = cluster.metric("shoal_streams_resumed_total") - before
    assert disturbed.finish == undisturbed.finish
    assert disturbed.texts == undisturbed.texts
    assert seen["streams"][seen["node"]] >= MID_GENERATION_MIN, seen
    if kind == "agent":
        wait_for("the agent's successor", lambda: cluster.child(seen["node"]))
        assert wait_for("its engine", lambda: cluster.engine(seen["node"])) == seen["engine"]  # which outlives an agent
    return resumed
