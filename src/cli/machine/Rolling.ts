/** The one operation that restarts running machines with other settings or programs.
 *
 * Every machine is validated before any is stopped. They then restart one at a time, each only while the others are up.
 * A machine that does not start restores itself, even if the connection has dropped (see `Scripts.install`). */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import { explainAbsence } from "../../platform/health/doctor/MachineCheck.ts"
import type * as Contexts from "../client/Contexts.ts"
import { CommandError, usage } from "../Failure.ts"
import * as Table from "../output/Table.ts"
import { Session } from "../Session.ts"
import * as ChangeGate from "./ChangeGate.ts"
import * as Cluster from "./Cluster.ts"
import * as MachinePlan from "./MachinePlan.ts"
import * as Requirements from "./Requirements.ts"
import * as Scripts from "./Scripts.ts"
import * as Ssh from "./Ssh.ts"
import type * as Survey from "./Survey.ts"
import * as Tunnel from "./Tunnel.ts"

export interface Flags extends Cluster.Flags {
  readonly force?: boolean
  /** See `Baseline.isAccepted`. */
  readonly accept?: ReadonlyArray<string>
}

/** A machine as it is now. */
export interface Target {
  readonly machine: Contexts.Machine
  readonly link: Ssh.Link
  readonly own: Survey.Survey
}

export interface Change extends Target {
  readonly plan: MachinePlan.Plan
  readonly program: Scripts.Program
  /** The version of `program`. */
  readonly installed: string | undefined
  readonly keys: ReadonlyArray<string>
}

export interface Fleet {
  readonly flags: Flags
  readonly login: Pick<Contexts.Context, "name" | "token">
  readonly machines: ReadonlyArray<Contexts.Machine>
  readonly connect: Tunnel.Connect
}

/** Keeps other operators' commands away from the machines until the scope closes. */
export const lock = (links: ReadonlyArray<Ssh.Link>) =>
  Effect.forEach(
    links,
    (link) =>
      Effect.catchIf(
        Ssh.hold(link, Scripts.lock),
        ({ message }) => message.includes(Scripts.busy),
        () =>
          new CommandError({
            reason: "busy",
            retryable: true,
            message: `another \`shoal machine\` command is using ${link.destination}; nothing was changed`,
            remedy: "Wait until it has finished. A command that lost its connection gives way within a minute."
          })
      ),
    { discard: true }
  )

/** Fails if a machine other than `except` is out of service. */
export const requireUp = ({ flags, machines }: Omit<Fleet, "login">, members: Cluster.Members, except?: string) => {
  const names = new Set([
    ...machines.map(({ name }) => name),
    ...members.flatMap((_) => _.status === "dead" && _.metadata !== null ? _.id : [])
  ])
  const down = [...names].filter((name) => name !== except && explainAbsence(name, members) !== undefined)
  const forceHint = flags.force === false ? ", or pass --force" : ""
  return down.length === 0 || flags.force === true ? Effect.void : Effect.fail(
    new CommandError({
      reason: "machine-down",
      message: `${down.join(", ")} ${down.length === 1 ? "is" : "are"} down, so no other machine may restart`,
      remedy: `\`shoal doctor\` shows why. Repair or remove it first${forceHint}.`
    })
  )
}

/** Locks and surveys every machine of the login. With --force, machines that cannot be reached are skipped. */
export const inspect = Effect.fnUntraced(function*(flags: Flags) {
  const { context: login } = yield* Cluster.findLogin(flags)
  if (login === undefined) return yield* usage("there is no SSH login; create one with `shoal machine add USER@HOST`")
  const connect = yield* Tunnel.pool
  const cluster = yield* Cluster.enter(login, connect)
  const { machines, members } = cluster.found
  const fleet: Fleet = { flags, login, machines, connect }
  const skipped: Array<string> = []
  const skip = (name: string, error: CommandError) =>
    flags.force !== true
      ? Effect.andThen(requireUp(fleet, members), error)
      : Effect.tap(Cluster.warn(`skipping ${name}: ${error.message}`), () => Effect.sync(() => skipped.push(name)))
  for (const { id, metadata, status } of members) {
    if (status !== "alive" || metadata === null || machines.some(({ name }) => name === id)) continue
    const remedy = "Run `shoal machine add USER@HOST` for it, which only records a running member."
    yield* skip(id, new CommandError({ reason: "unknown-machine", message: `${id} has no SSH destination`, remedy }))
  }
  const targets: Array<Target> = []
  for (const machine of machines.toSorted((a, b) => a.name < b.name ? -1 : 1)) {
    yield* Effect.gen(function*() {
      const link = yield* connect(machine.destination)
      if (!flags.dryRun) yield* lock([link])
      targets.push({ machine, link, own: yield* Cluster.survey(link) })
    }).pipe(Effect.catchIf(({ reason }) => reason !== "busy", (error) => skip(machine.name, error)))
  }
  // Another operator's restart would look like an outage, so this comes after the locks.
  yield* requireUp(fleet, yield* Cluster.eventually(cluster.members))
  const peer = targets.find(({ machine }) => machine.name === cluster.route().machine.name)?.own
  for (const { machine: { destination, name }, own } of targets) {
    if (own.entry !== undefined && peer !== undefined && MachinePlan.isKin(own, peer)) continue
    return yield* new CommandError({
      reason: "other-cluster",
      message: `${destination} has no node of this cluster; nothing was changed`,
      remedy: `Run \`shoal machine add\` with the right destination for ${name}, or remove that machine.`
    })
  }
  return { fleet, cluster, targets, skipped }
})

/** Plans other settings for a machine, which keeps its programs. */
export const replan = Effect.fnUntraced(function*(target: Target, request: MachinePlan.Request) {
  const { machine: { destination, name }, own } = target
  const given = Cluster.given(own, { flags: {}, env: {}, ...request })
  const plan = yield* Effect.mapError(
    Effect.fromResult(MachinePlan.make({ destination, given, own, peer: undefined, members: [] })),
    (error) => error._tag === "UsageError" ? usage(`${name}: ${error.message}`) : error
  )
  const program: Scripts.Program = [own.node?.path ?? "", own.entry ?? ""]
  return { ...target, plan, program, installed: own.installed, keys: own.keys } satisfies Change
})

export const describe = ({ installed, own, plan }: Pick<Change, "installed" | "own" | "plan">) => [
  ...MachinePlan.difference(own.settings, plan.values),
  ...installed === own.installed ? [] : [`installed release: ${own.installed} -> ${installed}`]
]

/** Prints the difference, unless the command prints JSON. */
export const announce = ({ json }: Flags, name: string, lines: ReadonlyArray<string>) =>
  json || lines.length === 0
    ? Effect.void
    : Session.use(({ printError }) => printError(`${[`${name}:`, ...lines.map(Table.clean)].join("\n  ")}\n`))

export const findMissingPaths = (link: Ssh.Link, { config: { grants = [] } }: MachinePlan.Plan) =>
  grants.length === 0 ? Effect.succeed([]) : Effect.map(
    Ssh.run(link, Scripts.findMissing(grants.map(({ path }) => path))),
    (output) => String(output).split("\n").filter((path) => path !== "")
  )

/** Checks a change on the machine, without stopping its node. */
export const validate = Effect.fnUntraced(function*({ link, machine, own, plan, program }: Change) {
  const missing = yield* findMissingPaths(link, plan)
  if (missing.length > 0) {
    return yield* new CommandError({
      reason: "machine-failed",
      message: `--grant: ${missing.join(", ")} does not exist on ${machine.name}; no node was stopped`,
      remedy: "Create it, and give the user shoal-node access to it."
    })
  }
  yield* Effect.fromResult(Requirements.check(machine.destination, own, plan.config))
  if (own.entry !== undefined) {
    yield* Ssh.run(link, Scripts.validate({ program, settings: Formatter.formatJson(plan.values) }))
  }
})

/** The state to return to. A node that was not running has none. */
const previousOf = ({ own: { entry, isActive, node, settings } }: Target): Scripts.Setup | undefined =>
  isActive && node !== undefined && entry !== undefined
    ? { program: [node.path, entry], settings: Formatter.formatJson(settings) }
    : undefined

/** Says what a slow node is waiting for, whenever that changes. */
const showDelay = Effect.fnUntraced(function*({ link, machine }: Change) {
  let last: string | undefined
  while (true) {
    yield* Effect.sleep("15 seconds")
    const log = yield* Effect.orElseSucceed(Ssh.run(link, Scripts.findDelay), () => "")
    const cause = /cause="((?:[^"\\]|\\.)*)"/.exec(String(log))?.[1]
    if (cause !== undefined && cause !== last) yield* Cluster.warn(`${machine.name} is not ready yet: ${last = cause}`)
  }
})

export const install = (change: Change) => {
  const { keys, link, own, plan, program } = change
  const next = { program, settings: Formatter.formatJson(plan.values) }
  const script = Scripts.install(next, { keys, previous: previousOf(change), surveyed: own.settingsFile })
  return Effect.raceFirst(Ssh.run(link, script), showDelay(change))
}

const restore = (flags: Flags, change: Change) => {
  const previous = previousOf(change)
  return previous === undefined ? Effect.void : Cluster.step(
    flags,
    `restore ${change.machine.name}`,
    Ssh.run(change.link, Scripts.install(previous, { keys: change.keys }))
  )
}

/** Connects through another machine than `name` if possible, because a node always sees itself as alive. */
const witness = ({ connect, login, machines }: Fleet, name: string) =>
  Cluster.open(login, machines.toSorted((a, b) => Number(a.name === name) - Number(b.name === name)), connect)

/** Waits until the node is ready and another member sees it alive. Returns the members that are alive. */
export const verify = Effect.fnUntraced(function*(fleet: Fleet, { link, machine, plan }: Change, version?: string) {
  const failed = (problem: string) =>
    new CommandError({
      reason: "not-joined",
      retryable: true,
      message: `${machine.name} was installed, but ${problem}`,
      remedy: "See `journalctl -u shoal` on the machine, and run this command again."
    })
  const cluster = yield* witness(fleet, machine.name)
  return yield* Cluster.eventually(Effect.gen(function*() {
    if (!(yield* Ssh.isReady(link, machine.http))) return yield* failed("is not ready")
    const alive = (yield* cluster.members).filter(({ status }) => status === "alive")
    const self = alive.find(({ address, id }) => id === machine.name && address === plan.address)
    if (self === undefined) return yield* failed(`${cluster.route().machine.name} does not see it as a member`)
    const needsPeer = fleet.machines.length > 1 && fleet.flags.force !== true
    if (needsPeer && alive.length === 1) return yield* failed("it sees no other member")
    const release = plan.values["release"] ?? version ?? self.release
    if (self.release !== release) return yield* failed(`runs ${self.release} instead of ${String(release)}`)
    return { cluster, alive }
  }))
})

const withNote = (error: CommandError, note: string) =>
  new CommandError({ ...Cluster.fieldsOf(error), message: `${error.message}\n${note}` })

/** Like `verify`, but restores a machine that has restarted and is not healthy. */
export const confirm = (fleet: Fleet, change: Change, version?: string) =>
  Effect.catchIf(
    verify(fleet, change, version),
    ({ reason }) => reason === "not-joined" && previousOf(change) !== undefined,
    (error) => Effect.andThen(restore(fleet.flags, change), withNote(error, Scripts.restored))
  )

/** Waits briefly for the other machines, because one of them may just have restarted. */
const awaitOthers = Effect.fnUntraced(function*(fleet: Fleet, { machine: { name } }: Change) {
  const { members } = yield* witness(fleet, name)
  yield* Effect.flatMap(Effect.delay(members, "500 millis"), (found) => requireUp(fleet, found, name))
    .pipe(Effect.retry({ times: 20 }))
}, Effect.scoped)

/** Restarts one machine, and restores it unless everything that worked there still does. */
const restart = Effect.fnUntraced(function*(fleet: Fleet, change: Change) {
  const { flags } = fleet
  const { machine: { name: node }, own, plan } = change
  yield* awaitOthers(fleet, change)
  // A node that is not a member has nothing to lose, and the change may repair it.
  const baseline = previousOf(change) === undefined ? undefined : yield* Effect.scoped(
    Effect.flatMap(
      witness(fleet, node),
      (_) => ChangeGate.record(_, node, ChangeGate.findAffected(own.settings, plan.values))
    )
  )
  yield* install(change)
  const { cluster } = yield* confirm(fleet, change)
  if (baseline === undefined) return
  yield* Effect.catch(
    Cluster.step(
      flags,
      `check the apps and domains on ${node}`,
      ChangeGate.verify(cluster, { node, baseline, accept: flags.accept ?? [] })
    ),
    (error) => Effect.andThen(restore(flags, change), withNote(error, Scripts.restored))
  )
}, Effect.scoped)

/** Applies the changes. If a machine rejects its change, those before it are restored too, so that the machines do not
 * differ. After a lost connection, they are not: running the command again finishes the work. */
export const run = Effect.fnUntraced(function*(fleet: Fleet, changes: ReadonlyArray<Change>) {
  const { flags } = fleet
  for (const change of changes) yield* announce(flags, change.machine.name, describe(change))
  for (const change of changes) yield* Cluster.step(flags, `check ${change.machine.name}`, validate(change))
  if (flags.dryRun) return
  for (const { link, machine, own, plan } of changes) {
    if (plan.config.isolation !== "required" || own.settings["isolation"] === "required") continue
    const script = Scripts.packages({ isolation: true, node: false })
    yield* Cluster.step(flags, `install missing system packages on ${machine.name}`, Ssh.run(link, script))
  }
  const done: Array<Change> = []
  const undo = Effect.gen(function*() {
    for (const change of done.toReversed()) {
      if (previousOf(change) === undefined) continue
      yield* Effect.andThen(awaitOthers(fleet, change), restore(flags, change))
      done.splice(done.indexOf(change), 1)
    }
  })
  // A machine that is down goes first, because the change may repair it.
  for (const change of changes.toSorted((a, b) => Number(a.own.isActive) - Number(b.own.isActive))) {
    const work = restart(fleet, change)
    yield* Effect.catch(Cluster.step(flags, `restart ${change.machine.name}`, work), (error) =>
      Effect.gen(function*() {
        if (["machine-failed", "not-joined", "regression"].includes(error.reason ?? "")) {
          yield* Effect.catch(undo, ({ message }) => Cluster.warn(message))
        }
        if (changes.length === 1) return yield* error
        const names = done.map(({ machine }) => machine.name).join(", ")
        const note = `The change is in place on ${names}. Run this command again to finish it.`
        return yield* withNote(error, done.length === 0 ? "The other machines are as they were." : note)
      }))
    done.push(change)
  }
})
