/** `shoal machine upgrade`: sends the CLI's release to every machine, and lets the cluster run its canary upgrade.
 *
 * Only root can write to the release source, so no token can choose the code that nodes run. Until the upgrade is
 * finalized, the service keeps naming the previous release, because a rollback returns to it. */
import * as Effect from "effect/Effect"
import * as Floor from "../../library/cluster/state/Floor.ts"
import * as NodeCipher from "../../library/member/NodeCipher.ts"
import * as Schemas from "../../platform/api/Schemas.ts"
import * as UpgradeText from "../../platform/api/UpgradeText.ts"
import * as AdminClient from "../client/AdminClient.ts"
import { CommandError } from "../Failure.ts"
import * as Archives from "../machine/Archives.ts"
import * as Cluster from "../machine/Cluster.ts"
import * as NodeJs from "../machine/NodeJs.ts"
import * as Rolling from "../machine/Rolling.ts"
import * as Scripts from "../machine/Scripts.ts"
import * as Ssh from "../machine/Ssh.ts"
import { isNewer } from "../machine/Survey.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"
import * as Upgrade from "./Upgrade.ts"

interface Flags extends Rolling.Flags, NodeJs.Flags {
  readonly finalize: boolean
  readonly releaseHold: string | undefined
}

type Found = Effect.Success<ReturnType<typeof Rolling.inspect>>
type Release = Effect.Success<typeof Archives.shoal>

/** Nothing is installed without a command, and a cluster without traffic does not wait for any. */
const enabled = { releases: Scripts.offers, releasePolicy: "any,prerelease,announce", releaseCalls: "0" }

const readStatus = ({ cluster }: Found) =>
  cluster.authorized(AdminClient.call(cluster.url, "GET /system/release", { reads: Schemas.ReleaseStatus })).pipe(
    Effect.catchIf(({ answer }) => answer?.["reason"] === "no-releases", () => Effect.undefined),
    Cluster.eventually
  )

const isUpgrading = (status: Schemas.ReleaseStatus | undefined): boolean =>
  status !== undefined && status.release !== null && UpgradeText.isRunning(status.release)

const tell = ({ cluster: { authorized, url } }: Found, payload: typeof Schemas.ReleaseCommand.Type) =>
  authorized(
    AdminClient.call(url, "POST /system/release", { payload, reads: Schemas.ReleaseStatus, timeout: "30 seconds" })
  )

/** Returns the directory that the nodes watch, or will watch. */
const findSource = ({ targets }: Found) => {
  const sources = new Set(targets.map(({ own }) => String(own.settings["releases"] ?? "none")))
  sources.delete("none")
  const [folder = Scripts.offers] = sources
  const isSigned = targets.some(({ own }) => (own.settings["release-key"] ?? "none") !== "none")
  return sources.size < 2 && !isSigned && /^\/(?!.*\.(?:tgz|gz)$)/.test(folder) ? Effect.succeed(folder) : Effect.fail(
    new CommandError({
      reason: "other-source",
      message: `the cluster takes its ${isSigned ? "signed " : ""}releases from ${[...sources].join(" and ")}`,
      remedy: "Publish the release there and run `shoal upgrade apply`. To send releases over SSH instead, " +
        "run `shoal machine unset releases release-key` first."
    })
  )
}

/** Offers the release on every machine before any node can find it, and starts the upgrade. */
const begin = Effect.fnUntraced(function*(flags: Flags, found: Found, release: Release) {
  const { fleet, targets } = found
  const { version } = release
  const { accept = [] } = flags
  const folder = yield* findSource(found)
  const changes = yield* Effect.forEach(targets, (target) => {
    const needed = (target.own.settings["releases"] ?? "none") === "none" ? { ...enabled, releases: folder } : {}
    return Rolling.replan(target, { flags: { ...needed, releaseHold: flags.releaseHold } })
  })
  const file = `${folder}/shoal-${version}.tgz`
  for (const { link, machine } of flags.dryRun ? [] : targets) {
    const upload = Ssh.run(link, Scripts.stage(file, release.sha256), release.bytes)
    yield* Cluster.step(flags, `upload Shoal ${version} to ${machine.name}`, upload)
  }
  yield* Rolling.run(fleet, changes.filter(({ plan }) => plan.isChanged))
  if (flags.dryRun) return undefined
  yield* Effect.forEach(targets, ({ link }) => Ssh.run(link, Scripts.offer(file)), { concurrency: 16 })
  const status = yield* readStatus(found)
  // Unless its policy is to announce releases, the cluster may have started already.
  if (isUpgrading(status)) return status
  const isUnfinished = status?.release?.to === version && status.release.verdict?.outcome === "promoted"
  const hasFailed = status?.failed.at(-1)?.digest === `sha256:${release.sha256}`
  return yield* Cluster.eventually(
    tell(found, {
      ...isUnfinished || hasFailed ? { action: "retry" } : { action: "apply", version },
      ...accept.length > 0 && { accept }
    })
  )
})

/** Prints the upgrade's progress on stderr, and checks its outcome on every machine. */
const follow = Effect.fnUntraced(function*({ json }: Flags, found: Found, before: Schemas.ReleaseStatus | undefined) {
  const { cluster, fleet } = found
  const session = yield* Session
  const tunnel = { machine: () => cluster.route().machine.name }
  yield* cluster.authorized(Upgrade.follow(cluster.url, false, before)).pipe(
    Effect.provideService(Session, {
      ...session,
      tunnel,
      print: (text) => json ? Effect.void : session.printError(String(text))
    })
  )
  yield* Cluster.eventually(Effect.flatMap(cluster.members, (members) => {
    const behind = fleet.machines.map(({ name }) => name).filter((name) =>
      !members.some(({ id, release, status }) => id === name && status === "alive" && release === session.version)
    )
    return behind.length === 0 ? Effect.void : new CommandError({
      reason: "not-upgraded",
      retryable: true,
      message: `the upgrade has ended, but Shoal ${session.version} is not running on ${behind.join(", ")}`,
      remedy: "Run `shoal upgrade status` to see why, and then run this command again."
    })
  }))
})

/** Makes the release the one that the service and the machine's `shoal` command start, which also renews the units. */
const install = Effect.fnUntraced(function*(flags: Flags, { fleet, targets }: Found, release: Release) {
  const folder = `${Scripts.root}/releases/${release.version}`
  const changes: Array<Rolling.Change> = []
  for (const target of targets.filter(({ own }) => own.installed !== release.version || !own.isSettled)) {
    // The settings may have changed earlier in this run.
    const change = yield* Rolling.replan({ ...target, own: yield* Cluster.survey(target.link) }, {})
    const upload = Ssh.run(target.link, Scripts.unpack(folder, { ...release, test: undefined }), release.bytes)
    yield* Cluster.step(flags, `install Shoal ${release.version} on ${target.machine.name}`, upload)
    changes.push({ ...change, program: [change.program[0], `${folder}/${release.entry}`], installed: release.version })
  }
  yield* Rolling.run(fleet, changes)
})

/** Fails unless a cluster with the `running` releases can upgrade to `version` while it serves. */
const checkReleases = (running: ReadonlyArray<string>, version: string): Effect.Effect<void, CommandError> => {
  const newer = running.find((each) => isNewer(each, version))
  if (newer !== undefined) {
    const remedy = "Install a newer CLI. To roll back an upgrade that is not finalized, run `shoal upgrade abort`."
    return Effect.fail(new CommandError({ message: `the cluster runs ${newer}, but this CLI is ${version}`, remedy }))
  }

  // A custom release name says nothing about the version of Shoal.
  const tooOld = running.find((each) => /^\d+\.\d+\.\d+/.test(each) && Floor.isTooOld(each))
  if (tooOld === undefined) return Effect.void
  return Effect.fail(
    new CommandError({
      reason: "unsupported",
      message:
        `the cluster runs ${tooOld}, but a live upgrade to ${version} needs ${Floor.release}; nothing was changed`,
      remedy: `Either ${Floor.steps}. Or, to avoid downtime, first run \`shoal machine upgrade --finalize\` with ` +
        `the CLI of Shoal ${Floor.release}.`
    })
  )
}

export const upgrade = Effect.fn("MachineUpgrade.upgrade")(
  function*(flags: Flags) {
    const nodeVersion = yield* NodeJs.wanted(flags)
    const release = yield* Archives.shoal
    const { version } = release
    const found = yield* Cluster.step(flags, "inspect the machines", Rolling.inspect(flags))
    const running = found.cluster.found.members.flatMap((each) => each.status === "alive" && each.release || [])
    yield* checkReleases(running, version)
    const from = running.find((each) => each !== version)
    const before = yield* readStatus(found)
    const isRunning = isUpgrading(before)
    if (nodeVersion !== undefined && isRunning) {
      return yield* new CommandError({
        reason: "busy",
        message: "an upgrade is in progress, so Node.js cannot change now"
      })
    }
    // Node.js goes first, because the new release may need it.
    const patched = nodeVersion === undefined ? [] : yield* NodeJs.install(flags, found, nodeVersion)
    const onNode = nodeVersion === undefined ? "" : ` on Node.js ${nodeVersion}`
    const current = patched.length === 0 || flags.dryRun ? found : {
      ...found,
      targets: yield* Effect.forEach(found.targets, (_) => Effect.map(Cluster.survey(_.link), (own) => ({ ..._, own })))
    }
    const begun = isRunning || from === undefined ? undefined : yield* begin(flags, current, release)
    const machines = found.targets.map(({ machine }) => machine.name)
    const summary = { from: from ?? version, to: version, machines, ...nodeVersion && { node: nodeVersion } }
    if (flags.dryRun) {
      const text = from === undefined ? `every machine runs ${version}` : `would upgrade from ${from} to ${version}`
      const nodeUpdate = patched.length === 0 ? "" : `; would install Node.js ${nodeVersion} on ${patched.join(", ")}`
      return yield* Inspect.report(
        flags,
        { dryRun: true, ...summary },
        `${text}${nodeUpdate}; nothing was changed`
      )
    }
    if (isRunning || begun !== undefined) yield* follow(flags, found, begun ?? before)
    yield* found.cluster.publish
    const canRollBack = (yield* readStatus(found))?.release?.final === false
    if (canRollBack && flags.finalize) yield* tell(found, { action: "finalize" })
    const final = !canRollBack || flags.finalize
    if (final) yield* install(flags, found, release)
    const next = "\nFor an hour, `shoal upgrade abort` rolls back. Finish with `shoal machine upgrade --finalize`."
    yield* Inspect.report(
      flags,
      { ...summary, final },
      `every machine runs Shoal ${version}${onNode}${final ? "" : next}`
    )
  },
  Effect.scoped,
  Effect.provide(NodeCipher.layer)
)
