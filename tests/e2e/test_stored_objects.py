"""Who sees a tenant's files, batches and stored responses, and what deletes them."""

import contextlib

import openai
import pytest

from tests.e2e.batches import CHAT, line
from tests.e2e.cluster import Cluster, wait_for
from tests.e2e.fleet import free_port
from tests.e2e.members import make_key
from tests.e2e.people import Signer, admin_api, apply, call, complete

LINE = line("a", {"model": "tiny", "messages": [{"role": "user", "content": "Hi"}], "max_tokens": 2}).encode()


@pytest.fixture
def cluster(tmp_path, tiny_model):
    cluster = Cluster(tmp_path / "cluster", tiny_model, "--nodes", 1, "--coordinators", 1).up()
    yield cluster
    cluster.shoal("down", check=False)


class Caller:
    def __init__(self, cluster, key):
        wait_for("the key", lambda: complete(cluster, key).status == 200)
        self.client = openai.OpenAI(base_url=cluster.url, api_key=key, max_retries=0)

    def make(self):
        """The IDs of a response, an upload, a batch and its output."""
        response = self.client.responses.create(model="tiny", input="Hi", max_output_tokens=16)
        assert self.client.responses.retrieve(response.id).to_dict() == response.to_dict()
        file = self.client.files.create(file=("in.jsonl", LINE), purpose="batch")
        batch = self.client.batches.create(input_file_id=file.id, endpoint=CHAT, completion_window="24h")
        return [response.id, file.id, batch.id, wait_for("its output", lambda: self.client.batches.retrieve(batch.id).output_file_id)]

    def sees(self, made):
        """Every way to reach them must give the same answer."""
        response, file, batch, output = made
        client = self.client
        found = {name in [one.id for one in (*client.files.list(), *client.batches.list())] for name in (file, batch, output)}
        for use in (lambda: client.responses.retrieve(response), lambda: client.files.retrieve(file), lambda: client.files.content(file),
                    lambda: client.files.content(output), lambda: client.batches.retrieve(batch),
                    lambda: client.batches.create(input_file_id=file, endpoint=CHAT, completion_window="24h"),
                    lambda: client.responses.create(model="tiny", input="On", max_output_tokens=16, previous_response_id=response)):
            try:
                found.add(use() is not None)
            except (openai.NotFoundError, openai.BadRequestError) as error:
                assert "not_found" in error.code
                found.add(False)
        [answer] = found
        return answer


def new_caller(cluster, tenant, *options):
    return Caller(cluster, cluster.shoal("key create", "--tenant", tenant, *options).stdout.strip())


def test_people_and_limited_keys_see_only_their_own(cluster):
    with Signer() as signer, contextlib.ExitStack() as stack:
        apply(cluster, {"issuers": {"company": signer.issuer}, "tenants": {"legal": {"members": ["company/legal"], "store_responses_s": 3600}}})
        callers = {"key": new_caller(cluster, "legal"), "other key": new_caller(cluster, "legal"),
                   "limited": new_caller(cluster, "legal", "--models", "tiny"),
                   "pat": Caller(cluster, signer.token("pat", "legal")), "lee": Caller(cluster, signer.token("lee", "legal"))}
        made = {name: callers[name].make() for name in ("key", "limited", "pat")}
        api = stack.enter_context(admin_api(cluster, free_port()))
        personal = call("POST", f"{api}/v1/tenants/legal/my-key", signer.token("pat", "legal", aud="shoal-api")).body["secret"]
        callers["pat's key"] = Caller(cluster, personal)
        for delete, name in ((callers["lee"].client.responses.delete, made["pat"][0]), (callers["limited"].client.files.delete, made["key"][1])):
            with pytest.raises(openai.NotFoundError):
                delete(name)
        assert {name: [maker for maker in made if caller.sees(made[maker])] for name, caller in callers.items()} == {
            "key": ["key", "limited"], "other key": ["key", "limited"], "limited": ["limited"], "pat": ["pat"], "pat's key": ["pat"], "lee": []}


def on_disk(cluster, made):
    names = {path.name.split(".")[0] for path in cluster.folder.glob("**/batches/**/*")}
    return [name for name in made if name in names]


def test_a_removed_tenant_leaves_nothing_on_the_disk(cluster):
    made = {}
    for name in ("gone", "stays"):
        cluster.shoal("tenant add", name)
        cluster.shoal("tenant set", name, "--store-responses", "30d")
        made[name] = new_caller(cluster, name).make()
    assert on_disk(cluster, made["gone"]) == made["gone"]
    cluster.shoal("tenant rm", "gone", "--yes")
    wait_for("its files to go", lambda: on_disk(cluster, made["gone"]) == [])
    assert on_disk(cluster, made["stays"]) == made["stays"]


@pytest.mark.parametrize("has_view", [True, False])
def test_no_restore_deletes_responses_or_files(cluster, tmp_path, has_view):
    """The first backup has neither the tenant nor its setting, so only the second one can show that all is still there."""
    public = make_key(tmp_path / "backup.key")
    cluster.shoal("backup", tmp_path / "early", "--for", public, "--timeout", 60)
    cluster.shoal("tenant add", "later")
    cluster.shoal("tenant set", "later", "--store-responses", "30d")
    cluster.shoal("tenant set", "default", "--store-responses", "30d")
    callers = [new_caller(cluster, "later"), Caller(cluster, cluster.api_key)]
    made = [caller.make() for caller in callers]
    cluster.shoal("backup", tmp_path / "late", "--for", public, "--timeout", 60)
    for backup in ("early", "late"):
        cluster.down()
        if not has_view:
            (cluster.folder / "r1/view").unlink()
        cluster.shoal("restore", tmp_path / backup, "--key", tmp_path / "backup.key", "--yes")
        cluster.up()
        wait_for("the restored view", lambda late=backup == "late": (complete(cluster, callers[0].client.api_key).status == 200) == late)
    assert [on_disk(cluster, one) for one in made] == made
    assert callers[0].sees(made[0]) and callers[1].sees(made[1])
