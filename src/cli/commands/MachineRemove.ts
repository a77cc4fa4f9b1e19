/** `shoal machine remove` and `shoal machine list`. Removal never deletes a node's data: it is only moved aside, and
 * only after the remaining members have confirmed that they do not need it. */
import * as Effect from "effect/Effect"
import { machineOf } from "../../contract/protocol/Twins.ts"
import * as NodeCipher from "../../library/member/NodeCipher.ts"
import * as AdminClient from "../client/AdminClient.ts"
import * as Contexts from "../client/Contexts.ts"
import * as LastCopy from "../client/LastCopy.ts"
import { CommandError, usage } from "../Failure.ts"
import * as Cluster from "../machine/Cluster.ts"
import * as MachinePlan from "../machine/MachinePlan.ts"
import { changeSeeds } from "../machine/RemoteFunctions.ts"
import * as Rolling from "../machine/Rolling.ts"
import * as Roster from "../machine/Roster.ts"
import * as Scripts from "../machine/Scripts.ts"
import * as Ssh from "../machine/Ssh.ts"
import { isDestination } from "../machine/SshText.ts"
import * as Tunnel from "../machine/Tunnel.ts"
import * as Report from "../output/Report.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"
import * as Volume from "./Volume.ts"

interface Flags extends Cluster.Flags {
  readonly name: string
  readonly force: boolean
}

export const list = Effect.fn("MachineRemove.list")(function*(flags: Omit<Cluster.Flags, "dryRun">) {
  const { context } = yield* Cluster.findLogin(flags)
  const machines = context === undefined ? [] : Contexts.machinesOf(context)
  const rows = machines.toSorted((a, b) => a.name.localeCompare(b.name)).map((each) => [each.name, each.destination])
  const table = Table.render(["MACHINE", "DESTINATION"], rows, Inspect.style(yield* Session))
  yield* Inspect.report(flags, machines, rows.length > 0 ? table : "no machines; run `shoal machine add USER@HOST`")
})

const inspect = Effect.fnUntraced(function*({ force, name, ...flags }: Flags, connect: Tunnel.Connect) {
  const { context } = yield* Cluster.findLogin(flags)
  const unknown = usage(`the login has no machine named "${name}"; \`shoal machine list\` shows its machines`)
  if (context === undefined) return yield* unknown
  const refusal = new CommandError({
    reason: "last-machine",
    message: `${name} is the last running machine, so its data has nowhere to go; nothing was changed`,
    remedy: "Add another machine first. To shut down the cluster, run `sudo shoal service uninstall` on the machine."
  })
  const { machines } = (yield* Cluster.enter(context, connect, name)).found
  const others = machines.filter((each) => each.name !== name)
  if (others.length === 0) return yield* refusal
  const cluster = yield* Cluster.open(context, others, connect)
  // A machine that `shoal forget` has marked as removed may still have to be uninstalled.
  const listed = yield* cluster.authorized(Roster.read(cluster.url))
  const machine = [...machines, ...Contexts.machinesOf(context), ...listed].find((each) => each.name === name)
  if (machine === undefined || !isDestination(machine.destination)) return yield* unknown
  const members = yield* Cluster.eventually(cluster.members)
  const { link: peerLink, machine: { http } } = cluster.route()
  if (!(yield* Ssh.isReady(peerLink, http))) return yield* refusal
  const member = members.find(({ id }) => id === name)
  const found = { context, others, cluster, members, member, machine, destination: machine.destination }
  if (force && member?.status !== "alive") return { ...found, target: undefined }
  const link = yield* Effect.mapError(connect(machine.destination), ({ message, reason = "failed", remedy }) => {
    const advice = "If the machine is gone for good, pass --force once the cluster has noticed."
    return new CommandError({ reason, message, remedy: `${remedy} ${advice}` })
  })
  if (!flags.dryRun) yield* Rolling.lock([link, peerLink])
  const own = yield* Cluster.survey(link)
  const peer = yield* Cluster.survey(peerLink)
  if (own.keys.length > 0 && (!MachinePlan.isKin(own, peer) || (own.settings["name"] ?? name) !== name)) {
    return yield* new CommandError({
      reason: "other-cluster",
      message: `${machine.destination} now belongs to another cluster or node; nothing was changed`,
      remedy: "Pass --force to forget the machine without touching it."
    })
  }
  if (own.isSettled && member?.status !== "alive") {
    return yield* new CommandError({
      reason: "not-removed",
      message: `${name} is running but cut off from the cluster, so it cannot hand over its data; nothing was changed`,
      remedy: "Restore the network first, or pass --force to forget the machine without touching it."
    })
  }
  return { ...found, target: { link, own } }
})
type Found = Effect.Success<ReturnType<typeof inspect>>

/** Moves the machine's volumes to the others. Returns a warning for each one that stays behind with --force. */
const moveVolumes = Effect.fnUntraced(function*(flags: Flags, { cluster: { authorized, url } }: Found) {
  const all = yield* Cluster.eventually(authorized(Volume.readAll(url)))
  const warnings: Array<string> = []
  for (const { isAvailable, name } of all.filter(({ node }) => machineOf(node) === flags.name)) {
    const problem = `the volume of ${name} is on ${flags.name}, which is not running`
    const remedy = `Start the machine, or return to the latest snapshot with \`shoal volume restore ${name}\`.`
    if (isAvailable) {
      const moving = Volume.change(url, "POST /system/volumes/:name/move", { params: { name }, payload: {} })
      yield* Cluster.step(flags, `move the volume of ${name}`, authorized(moving))
    } else if (flags.force) warnings.push(`${problem}. ${remedy}`)
    else return yield* new CommandError({ reason: "not-removed", message: `${problem}; nothing was removed`, remedy })
  }
  yield* Effect.forEach(warnings, Cluster.warn)
  return warnings
})

/** Stops and uninstalls the service, and returns the node's own warnings about its handover. */
const leave = Effect.fnUntraced(function*(flags: Flags, { target }: Found) {
  if (target?.own.node === undefined || target.own.entry === undefined) return []
  const script = Scripts.uninstall([target.own.node.path, target.own.entry])
  const log = yield* Cluster.step(flags, "hand over the data and leave", Ssh.run(target.link, script))
  const warnings = String(log).split("\n").filter((line) => line !== "")
  for (const line of warnings) yield* Cluster.warn(`the handover was incomplete, so keep the old data: ${line}`)
  return warnings
})

/** Counts the function versions whose code no reachable node has. */
const countLost = ({ cluster }: Found) =>
  Effect.map(
    cluster.authorized(AdminClient.call(cluster.url, "GET /system/status", { reads: Report.Status })),
    ({ replication }) => replication?.unavailable ?? 0
  )

const hasLastCopy = (name: string, { cluster }: Found) =>
  Effect.map(cluster.authorized(LastCopy.find(cluster.url)), (nodes) => nodes.some((node) => machineOf(node) === name))

/** Waits until the members have seen the node go. A node that failed instead of leaving is forgotten. */
const confirm = Effect.fnUntraced(function*(name: string, found: Found) {
  const { cluster, destination, target } = found
  const failed = (problem: string) =>
    new CommandError({
      reason: "not-removed",
      retryable: true,
      message: `${problem}; the data of ${name} is still in place`,
      remedy: `Run this command again, or \`shoal machine add ${destination}\` to bring the node back. ` +
        "With --force, the machine is forgotten, unless the key-value store is waiting for it."
    })
  const status = (yield* cluster.members).find(({ id }) => id === name)?.status ?? "left"
  if (status === "alive" || status === "suspect") return yield* failed(`the cluster still sees ${name} as ${status}`)
  // Nodes count the copies within two seconds of a membership change.
  const lost = target === undefined ? 0 : yield* Effect.delay(countLost(found), "3 seconds")
  if (lost > 0) return yield* failed(`the code of ${lost} function versions is on no other node (see \`shoal doctor\`)`)
  if (target !== undefined && (yield* hasLastCopy(name, found))) return yield* failed(LastCopy.describe(name))
  if (status === "left") return
  yield* cluster.authorized(AdminClient.perform(cluster.url, "POST /system/forget", { payload: { name } }))
})

export const remove = Effect.fn("MachineRemove.remove")(
  function*(flags: Flags) {
    const { dryRun, name } = flags
    const connect = yield* Tunnel.pool
    const found = yield* Cluster.step(flags, "inspect the cluster", inspect(flags, connect))
    const { cluster, context, destination, machine, member, members, others, target } = found
    const summary = { name, destination, context: context.name, uninstalled: target !== undefined }
    const lastCopy = target !== undefined && (yield* Cluster.eventually(hasLastCopy(name, found)))
      ? [`${LastCopy.describe(name)}; another node must take it over first`]
      : []
    yield* Effect.forEach(lastCopy, Cluster.warn)
    if (dryRun) {
      const action = target === undefined ? "forget" : "hand over the data of, and uninstall,"
      return yield* Inspect.report(flags, { dryRun, ...summary }, `would ${action} ${name}; nothing was changed`)
    }
    const warnings = [...lastCopy, ...yield* moveVolumes(flags, found), ...yield* leave(flags, found)]
    yield* Cluster.step(flags, "confirm with the other members", Cluster.eventually(confirm(name, found)))
    const seeds = { add: [], remove: member === undefined ? [] : [member.address] }
    for (const { link, node } of yield* Cluster.reach(others, members, connect)) {
      yield* Ssh.run(link, changeSeeds(node, seeds))
    }
    const kept = target && (yield* Cluster.step(flags, "delete Shoal", Ssh.run(target.link, Scripts.clear)))
    const dataDir = String(kept ?? "").trim() || undefined
    const address = member?.address ?? machine.address ?? "unknown"
    yield* Cluster.eventually(cluster.authorized(Roster.write(cluster.url, { ...machine, address, removed: true })))
    yield* Contexts.saveMachines(context, (saved) => saved.filter((each) => each.name !== name))
    const left =
      `; if the machine still exists, delete /etc/shoal, /opt/shoal and /var/lib/shoal there, which hold the cluster key`
    const note = target === undefined
      ? left
      : dataDir === undefined
      ? ""
      : `; its old data, which includes the cluster key, is in ${dataDir} there`
    yield* Inspect.report(
      flags,
      { ...summary, dataDir, warnings },
      `${target === undefined ? "forgot" : "removed"} ${name}${note}`
    )
  },
  Effect.scoped,
  Effect.provide(NodeCipher.layer)
)
