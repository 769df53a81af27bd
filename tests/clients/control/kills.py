"""The control plane is ended at every step of creating, initialising and deleting: the next one goes on,
and nothing is there twice or left over."""

from botocore.exceptions import BotoCoreError

from harness import finish, wait_for
from region import *


def killed(points, change, goal):
    """For each point: request the change from a control plane that dies there, then start another."""
    for point in points:
        control = Control(end_at=point)
        try:
            change(client())
        except BotoCoreError:
            # It may end before it has answered.
            pass
        control.has_ended()
        control = Control()
        try:
            goal(client())
        finally:
            control.kill()
        print("ended at", point, flush=True)


write_region_file()
state = {}
try:
    def create(api):
        return api.create_cluster(HsmType="hsm2m.medium", SubnetIds=SUBNET_IDS)

    def created(api):
        found = api.describe_clusters()["Clusters"]
        assert len(found) == 1, found
        until_state(api, found[0]["ClusterId"], "UNINITIALIZED")
        state["cluster"] = found[0]["ClusterId"]
        delete = state["points"] > 1
        state["points"] -= 1
        if delete:
            api.delete_cluster(ClusterId=state["cluster"])
            wait_for("its end", lambda: describe(api, state["cluster"]) is None)

    points = ["CreateCluster:accepted", "create-cluster:begun"]
    state["points"] = len(points)
    killed(points, create, created)
    cluster = state["cluster"]

    def create_hsm(api):
        return api.create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[0])

    def has_one(api):
        hsms = until_hsms(api, cluster, 1)
        assert list(hsm_processes()) == [hsms[0]["HsmId"]]
        assert "ClusterCsr" in describe(api, cluster)["Certificates"]
        api.delete_hsm(ClusterId=cluster, HsmId=hsms[0]["HsmId"])
        until_hsms(api, cluster, 0)
        assert hsm_processes() == {}

    killed(["CreateHsm:accepted", "create-hsm:begun", "add-hsm:described", "create-hsm:runs"], create_hsm, has_one)

    control = Control()
    api = client()
    create_hsm(api)
    until_hsms(api, cluster, 1)
    control.kill()

    def initialise(api):
        return api.initialize_cluster(ClusterId=cluster, **owner_signs(describe(api, cluster)["Certificates"]["ClusterCsr"]))

    killed(["initialise:given"], initialise, lambda api: until_state(api, cluster, "INITIALIZED"))

    # A second HSM, made and removed.
    def second(api):
        return api.create_hsm(ClusterId=cluster, AvailabilityZone=ZONES[1])

    def has_two(api):
        hsms = until_hsms(api, cluster, 2)
        assert sorted(hsm_processes()) == sorted(hsm["HsmId"] for hsm in hsms)
        state["hsm"] = next(hsm["HsmId"] for hsm in hsms if hsm["AvailabilityZone"] == ZONES[1])

    def remove(api):
        return api.delete_hsm(ClusterId=cluster, HsmId=state["hsm"])

    def has_one_left(api):
        hsms = until_hsms(api, cluster, 1)
        assert list(hsm_processes()) == [hsms[0]["HsmId"]]

    for making, removing in [("add-hsm:described", "DeleteHsm:accepted"), ("create-hsm:runs", "remove-hsm:described"),
                             ("create-hsm:begun", "delete-hsm:removed")]:
        killed([making], second, has_two)
        killed([removing], remove, has_one_left)

    def remove_last(api):
        state["hsm"] = describe(api, cluster)["Hsms"][0]["HsmId"]
        return remove(api)

    killed(["delete-hsm:removed"], remove_last, lambda api: until_hsms(api, cluster, 0))
    assert hsm_processes() == {}

    def delete(api):
        return api.delete_cluster(ClusterId=cluster)

    killed(["delete-cluster:ended"], delete,
           lambda api: wait_for("its end", lambda: api.describe_clusters()["Clusters"] == []))
    assert not os.path.exists(os.path.join(DIR, "region/control/clusters", cluster))
finally:
    end_all()
finish("kills")
