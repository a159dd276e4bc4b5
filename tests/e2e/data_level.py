"""The cases of data_level.sh, on directories that earlier releases wrote: data_level.py SCRATCH."""
import itertools
import shutil
import socket
import sys
from pathlib import Path

import fixture
from fixture import FORMAT_OLDEST, LEVEL_OLDEST, UPGRADE_DATA, Cluster, check_refused, same, state_format, until

scratch = (Path(sys.argv[1]) / f"case-{number}" for number in itertools.count())


def on(name):
    """Runs the decorated case at once, on a fresh copy of that fixture."""
    def run(case):
        cluster, facts = Cluster.unpack(name, next(scratch))
        with cluster:
            case(cluster, facts, cluster.data(1))
        shutil.rmtree(cluster.root)
        print("ok:", case.__name__.replace("_", " "), f"({name})", flush=True)
        return case
    return run


def overwrite(path, size):
    with open(path, "r+b") as file:
        file.write(b"\xff" * size)


def check_keys(cluster, facts):
    keys = until("all keys", lambda: fixture.read_keys(cluster, facts["keyspaces"], facts["level"]))
    same("the keys", facts["keys"], keys)


def failure(cluster, *options):
    same("the exit code", 1, cluster.launch(1, *options).wait(60))
    return cluster.log(1).splitlines()[-1]


fixture.skip_unless_readable()


@on("a3ce2bd-single")
def a_refusal_makes_no_key_and_no_file_of_lmdb(cluster, facts, data):
    for name in "node.key", "state/lock.mdb", "state/suspect":
        (data / name).unlink()
    check_refused(cluster, 1)
    same("the state format", 1, state_format(data))


@on("a3ce2bd-single")
def kvlog_reads_format_1(cluster, facts, data):
    cluster.run("kvlog", "verify", data)
    rows = cluster.run("kvlog", "salvage", data, "default").splitlines()
    same("salvaged keys", sum(key.startswith("default ") for key in facts["keys"]),
         sum("/brief" not in row for row in rows))  # whether those have expired depends on the date
    same("the state format", 1, state_format(data))
    check_refused(cluster, 1)


@on("841358ff-single")
def the_format_is_raised_before_the_store_is_opened(cluster, facts, data):
    (data / "identity").rename(cluster.root / "identity")
    (data / "identity").write_text("a file that keeps the store from opening")
    assert "identity" in failure(cluster, *UPGRADE_DATA)
    same("the state format", FORMAT_OLDEST, state_format(data))
    (cluster.root / "identity").replace(data / "identity")
    cluster.serve([1])  # its lineage file still says level 3
    check_keys(cluster, facts)


@on("841358ff-single")
def a_start_that_fails_later_has_raised_it_too(cluster, facts, data):
    with socket.create_server(("127.0.0.1", cluster.port)):
        assert "in use" in failure(cluster, *UPGRADE_DATA)
    same("the state format", FORMAT_OLDEST, state_format(data))
    cluster.serve([1], *UPGRADE_DATA)
    check_keys(cluster, facts)


@on("49b23b1-single-workers")
def a_merge_that_refuses_to_begin_raises_nothing(cluster, facts, data):
    (data / "worker-1").rename(cluster.root / "away")
    assert "is not the store that belongs there" in failure(cluster, *UPGRADE_DATA)
    same("the state format", 2, state_format(data))
    (cluster.root / "away").rename(data / "worker-1")
    cluster.serve([1], *UPGRADE_DATA)
    check_keys(cluster, facts)


@on("841358ff-single")
@on("85d379ed-single")
@on("4981f411-unfinalized")
@on("4981f411-finalized")
@on("8d863b46-unfinalized")
def an_old_directory_without_lineage_or_state_is_still_old(cluster, facts, data):
    (data / "lineage").unlink()
    check_refused(cluster, 1)
    shutil.rmtree(data / "state")
    check_refused(cluster, 1)


@on("841358ff-single")
def a_damaged_only_copy_is_left_for_salvage(cluster, facts, data):
    overwrite(data / "state/data.mdb", 8192)
    check_refused(cluster, 1)
    damaged = (data / "state/data.mdb").read_bytes()
    assert "kvlog salvage" in failure(cluster, *UPGRADE_DATA)
    assert damaged == (data / "state/data.mdb").read_bytes()


@on("49b23b1-cluster")
def a_damaged_old_member_is_rebuilt(cluster, facts, data):
    overwrite(cluster.data(3) / "state/data.mdb", 8192)
    check_refused(cluster, 3)
    cluster.start([3], *UPGRADE_DATA)
    cluster.stop()
    same("the format of its new state", FORMAT_OLDEST, state_format(cluster.data(3)))
    assert (cluster.data(3) / "state.damaged").is_dir()
    cluster.start([1, 2], *UPGRADE_DATA)
    cluster.serve([3])
    until("snapshots for node 3", lambda: cluster.logged("snapshot-installed", 3))
    check_keys(cluster, facts)


@on("4981f411-single")
@on("8d863b46-unfinalized")
def a_raised_directory_is_as_if_it_was_finalized(cluster, facts, data):
    check_refused(cluster, 1)
    cluster.serve(cluster.nodes, *UPGRADE_DATA)
    cluster.stop()
    same("the state formats", {FORMAT_OLDEST}, {state_format(cluster.data(node)) for node in cluster.nodes})
    cluster.serve(cluster.nodes)
    check_keys(cluster, facts)
    same("the level", LEVEL_OLDEST, cluster.ask("upgrade", "status")[0]["level"])
    run = cluster.connect()
    run("SET", "new", "value")
    same("a command of level 6", 1, run("DELEX", "new", "IFEQ", "value"))
    run("SADD", "ordered", "b", "a")
    same("a rule of level 6", [b"b", b"a"], run("SMEMBERS", "ordered"))


@on("8d863b46-single")
def a_current_directory_needs_no_lineage(cluster, facts, data):
    for lose in lambda path: overwrite(path, 16), Path.unlink:
        lose(data / "lineage")
        cluster.serve([1])
        check_keys(cluster, facts)
        until("a new lineage file", lambda: (data / "lineage").read_bytes().startswith(b"kvlinea")
              if (data / "lineage").exists() else False)
        cluster.stop()


@on("8d863b46-finalized")
def a_current_directory_needs_no_state(cluster, facts, data):
    (data / "state").rename(data / "state.damaged")
    overwrite(cluster.data(2) / "state/data.mdb", 8192)
    (cluster.data(2) / "lineage").unlink()  # only its log shows the level
    cluster.start([1, 2])


@on("8d863b46-single")
def the_setting_is_harmless_where_it_is_not_needed(cluster, facts, data):
    cluster.serve([1], *UPGRADE_DATA)
    check_keys(cluster, facts)
    same("the level", LEVEL_OLDEST, cluster.ask("upgrade", "status")[0]["level"])
    cluster.stop()
    same("the state format", FORMAT_OLDEST, state_format(data))


@on("cbd3178-cluster")
def an_unused_store_is_new(cluster, facts, data):
    lineage = (data / "lineage").read_bytes()
    shutil.rmtree(data)
    for options in (), UPGRADE_DATA, ():
        cluster.start([1], *options)
        cluster.stop()
        same("the state format of a node that has met nobody", 2, state_format(data))
        (data / "lineage").write_bytes(lineage)  # as on a node that is only a gateway
