/** Runs `examples/kubernetes` on real Kubernetes and upgrades it with the documented commands. */
import { assert, describe, it } from "@effect/vitest"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import * as Installed from "../../../tools/Installed.ts"
import { waitUntil } from "../../../tools/Waiting.ts"
import * as Podman from "../Podman.ts"
import * as ControlGroups from "./ControlGroups.ts"
import * as Images from "./Images.ts"
import * as Machine from "./Machine.ts"
import * as Trial from "./Trial.ts"

const programs = ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy", "kubelet", "kubectl"]
const remedy =
  "`apt-get install containerd containernetworking-plugins`, and `micromamba create -p DIR -c conda-forge " +
  "kubernetes-server kubernetes-node kubernetes-client etcd coredns` with DIR/bin in PATH"

interface Member {
  readonly role: string
  readonly address: string
}

interface Event {
  readonly verb: string
  readonly objectRef?: { readonly resource?: string }
  readonly responseStatus: { readonly code: number }
}

describe("a cluster on Kubernetes that finds a newer release", () => {
  it("upgrades and rolls back with minimal permissions and no lost calls, and leaks no pods if the master is killed", async () => {
    Machine.need([...programs, "etcd", "coredns", "containerd"], remedy)
    const folder = Fs.mkdtempSync(Path.join(tmpdir(), "kubernetes-"))
    await using _ = ControlGroups.watch("kubepods")
    await using machine = await Machine.start(folder)
    await using podman = await Podman.start(folder)
    const images = await Images.build(podman, machine)
    await images.push("pause", "registry.example/pause:1")
    await images.push("first", "registry.example.org/shoal:1")
    await images.push("first", "registry.example/team/shoal:0.2.0")

    machine.start("sh", Path.join(import.meta.dirname, "kubernetes.sh"), folder)
    const sh = (commands: string) =>
      machine.run("sh", "-euc", `cd '${Installed.root}'; export KUBECONFIG='${folder}/admin.conf'; ${commands}`)
    await waitUntil("its node", async () => (await sh("kubectl get nodes")).includes(" Ready "))
    const key = await Trial.newKey(machine)
    await sh(`kubectl create secret generic shoal --from-literal=key='${key}'`)
    await sh(Trial.documented("reference/upgrades.md", "kubectl apply -f examples/kubernetes/releases.yaml"))
    await sh(`kubectl set env deployment/shoal ${Trial.quick}`)
    await sh("kubectl rollout status deployment/shoal")

    const addressOf = (service: string) => sh(`kubectl get service ${service} --output jsonpath={.spec.clusterIP}`)
    const [internal, balancer] = [await addressOf("shoal"), await addressOf("shoal-public")]
    const listeners = { http: `http://${balancer}`, https: `https://${balancer}` }
    const trial = new Trial.Trial(machine, { key, urls: [`http://${internal}`], public: listeners })
    await trial.deploy()
    const pods = async () => (await sh("kubectl get pods --output name")).trim().split("\n").length
    await trial.forth(() => images.push("next", `registry.example/team/shoal:${Images.versions.next}`))
    await trial.whole(pods)
    await sh("kubectl delete $(kubectl get pods --output name | head -n 1)") // Simulate a machine failure.
    await trial.whole(pods)
    await trial.back()
    await trial.whole(pods)

    await trial.calling(async () => {
      await trial.shoal("upgrade", "retry")
      await waitUntil("the first pod of the next release", async () => await pods() > 3)
      const members: ReadonlyArray<Member> = JSON.parse(await trial.shoal("members", "--json"))
      const address = members.find(({ role }) => role === "master")?.address.split(":", 1)[0]
      await sh(`kubectl delete --force $(kubectl get pods --output name --field-selector status.podIP=${address})`)
      await trial.settled(Images.versions.next)
    })
    await trial.whole(pods)
    const events: ReadonlyArray<Event> = Fs.readFileSync(Path.join(folder, "audit.log"), "utf8").trim().split("\n")
      .map((line) => JSON.parse(line))
    assert.deepStrictEqual(events.filter(({ responseStatus: { code } }) => code === 403), [])
    const used = new Set(events.map(({ objectRef, verb }) => `${verb} ${objectRef?.resource}`))
    const rights = JSON.parse(await sh("kubectl get role shoal --output json")).rules as ReadonlyArray<
      { readonly resources: ReadonlyArray<string>; readonly verbs: ReadonlyArray<string> }
    >
    const given = rights.flatMap(({ resources, verbs }) => verbs.map((verb) => `${verb} ${resources[0]}`))
    assert.sameMembers([...used], given)
  })
})
