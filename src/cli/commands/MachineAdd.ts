/** `shoal machine add`: turns a machine into a member of the cluster over SSH, or creates the cluster.
 *
 * Each run compares the machine with the plan and performs only the missing steps, so it can always be repeated. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { randomBytes } from "node:crypto"
import process from "node:process"
import * as NodeCipher from "../../library/member/NodeCipher.ts"
import type { Cipher } from "../../library/membership/Cipher.ts"
import * as ClusterKey from "../../library/membership/ClusterKey.ts"
import * as Endpoint from "../../library/settings/Endpoint.ts"
import { pluralize } from "../../os/text/Phrase.ts"
import * as Advice from "../../platform/kv/Advice.ts"
import * as Contexts from "../client/Contexts.ts"
import * as KeyToken from "../client/KeyToken.ts"
import * as LastCopy from "../client/LastCopy.ts"
import { CommandError, usage } from "../Failure.ts"
import * as KeyOption from "../input/KeyOption.ts"
import * as Archives from "../machine/Archives.ts"
import * as Cluster from "../machine/Cluster.ts"
import * as MachinePlan from "../machine/MachinePlan.ts"
import * as NodeJs from "../machine/NodeJs.ts"
import * as PortCheck from "../machine/PortCheck.ts"
import { changeSeeds } from "../machine/RemoteFunctions.ts"
import * as Requirements from "../machine/Requirements.ts"
import * as Rolling from "../machine/Rolling.ts"
import * as Roster from "../machine/Roster.ts"
import * as Scripts from "../machine/Scripts.ts"
import * as Ssh from "../machine/Ssh.ts"
import * as SshText from "../machine/SshText.ts"
import * as Survey from "../machine/Survey.ts"
import * as Tunnel from "../machine/Tunnel.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"
import { configuration, type UpFlags } from "./Up.ts"

interface Flags extends Omit<UpFlags, "dieWithParent">, Rolling.Flags, NodeJs.Flags {
  readonly destination: string
}

/** Finds a running member, preferring one on another machine. */
const findPeer = Effect.fnUntraced(function*(context: Contexts.Context, destination: string, connect: Tunnel.Connect) {
  const { found, route } = yield* Cluster.enter(context, connect, destination)
  const { link, machine } = route()
  const address = Endpoint.parse(found.members.find(({ id }) => id === machine.name)?.address ?? "")
  const host = link.destination === destination ? undefined : Result.getOrUndefined(address)?.host
  return { ...found, link, survey: yield* Cluster.survey(link), host }
})

/** None of the login's machines responds. The named one may be a member that the login has not learned of, or one of
 * its machines at a new destination. A known machine can be repaired even if the whole cluster is down. */
const findPeerInstead = Effect.fnUntraced(
  function*(context: Contexts.Context, link: Ssh.Link, connect: Tunnel.Connect, error: CommandError) {
    const { destination } = link
    const saved = Contexts.machinesOf(context)
    const warn = Effect.as(
      saved.some((each) => each.destination !== destination) ? Cluster.warn(error.message) : Effect.void,
      undefined
    )
    if (saved.some((each) => each.destination === destination)) return yield* warn
    const own = yield* Cluster.survey(link)
    const name = String(own.settings["name"])
    if (own.isActive) {
      const http = String(own.settings["http"] ?? "127.0.0.1:8080").replace(/^(?:0\.0\.0\.0|\[::\])?:/, "127.0.0.1:")
      const machines = [{ name, destination, http }, ...saved.filter((each) => each.name !== name)]
      return yield* findPeer({ ...context, machines }, "", connect).pipe(
        Effect.map((peer) => ({ ...peer, host: undefined }))
      )
    }
    if (own.keys.length > 0 && saved.some((each) => each.name === name)) return yield* warn
    return yield* new CommandError({
      ...Cluster.fieldsOf(error),
      message: `no machine of the login ${context.name} responds: ${error.message}`,
      remedy: "Try again once one is back. To create a new cluster instead, for example to restore a backup, " +
        `run \`shoal logout ${context.name}\` first, or pass --context with a new name.`
    })
  }
)

/** A new machine does without an inherited grant whose path it lacks, because the function could not start there. */
const makePlan = Effect.fnUntraced(function*(input: MachinePlan.Input, link: Ssh.Link) {
  const { destination, own, peer } = input
  const plan = yield* Effect.fromResult(MachinePlan.make(input))
  if (own.keys.length > 0 || peer?.settings["grant"] === undefined) return plan
  const missing = yield* Rolling.findMissingPaths(link, plan)
  const { grant = [], lost = [] } = Object.groupBy(
    [peer.settings["grant"]].flat(),
    (text) => missing.includes(/=([^:]*)/.exec(text)?.[1] ?? "") ? "lost" : "grant"
  )
  for (const text of lost) {
    yield* Cluster.warn(
      `${destination} lacks the path of a grant; create it, and run \`shoal machine set --grant ${text}\``
    )
  }
  return yield* Effect.fromResult(
    MachinePlan.make({ ...input, peer: { ...peer, settings: { ...peer.settings, grant } } })
  )
})

const chooseKeys = Effect.fnUntraced(
  function*(given: ReadonlyArray<ClusterKey.Secret>, current: ReadonlyArray<string>) {
    const keys = given.map(ClusterKey.format)
    if (current.length === 0) return keys.length > 0 ? keys : [yield* KeyToken.generate(32)]
    return keys.length === 0 || keys.some((key) => current.includes(key))
      ? current
      : yield* usage("the given key is not one of the cluster's; omit it, because machines inherit the current keys")
  }
)

/** Looks at the machine and the cluster, and decides what to do. Changes nothing. */
const inspect = Effect.fnUntraced(function*(flags: Flags, connect: Tunnel.Connect) {
  const { destination } = flags
  const { env } = yield* Session
  if (!SshText.isDestination(destination)) {
    return yield* usage(`"${destination}" is not USER@HOST, an SSH alias or ssh://USER@HOST:PORT`)
  }
  const wanted = yield* NodeJs.wanted(flags)
  const file = yield* configuration(flags.config ?? env["SHOAL_CONFIG"])
  const login = yield* Cluster.findLogin(flags)
  const link = yield* connect(destination)
  const { context } = login
  const peer = context && (yield* Effect.catchIf(
    findPeer(context, destination, connect),
    ({ reason }) => reason === "unreachable",
    (error) => findPeerInstead(context, link, connect, error)
  ))
  const own = yield* Cluster.survey(link, peer?.host)
  if (login.context !== undefined && (peer?.survey ?? own).keys.length === 0) {
    return yield* new CommandError({
      message: `no node of the login ${login.name} is running, so ${destination} has no cluster to join`,
      remedy: `Start one. To create a new cluster instead, run \`shoal logout ${login.name}\` first.`
    })
  }
  const known = peer?.machines ?? (context === undefined ? [] : Contexts.machinesOf(context))
  const isSelf = (each: Contexts.Machine) =>
    each.destination === destination || (own.keys.length > 0 && each.name === own.settings["name"])
  const others = known.filter((each) => !isSelf(each))
  // A machine that is only stopped has left, but keeps its name.
  const members = (peer?.members ?? []).map((each) =>
    each.status === "left" && others.some(({ name }) => name === each.id) ? { ...each, status: "dead" } : each
  )
  const isVouchedFor = flags.force === true && known.some(({ name }) => name === own.settings["name"])
  const given = Cluster.given(own, { flags, env, file })
  const input = { destination, given, own, peer: peer?.survey, members, isVouchedFor }
  const plan = yield* makePlan(input, link)
  if (!own.isSettled) yield* Effect.fromResult(Requirements.check(destination, own, plan.config))
  // Every later command needs forwarding, which is refused whether or not a node is listening.
  yield* Effect.catchIf(
    Ssh.isReady(link, MachinePlan.httpOf(plan.config)),
    ({ reason }) => reason !== "ssh-denied",
    () => Effect.void
  )
  const node = MachinePlan.chooseNode(input, { local: process.versions.node, wanted })
  const keys = yield* chooseKeys(yield* KeyOption.read(flags, env, file?.values), peer?.survey.keys ?? own.keys)
  return { flags, connect, login, link, peer, own, plan, node, keys, others }
})
type Found = Effect.Success<ReturnType<typeof inspect>>

/** Returns the cluster's release, unless the machine has it. A node that is ahead of the cluster is left to the upgrade
 * that put it there. */
const fetchRelease = Effect.fnUntraced(function*({ own, peer }: Found) {
  const wanted = peer?.survey.release
  const has = own.keys.length === 0 ? undefined : own.release
  if (has !== undefined && (wanted === undefined || !Survey.isNewer(wanted.version, has.version))) return undefined
  if (peer === undefined || wanted === undefined || wanted.version === (yield* Session).version) {
    return yield* Archives.shoal
  }
  const bytes = yield* Ssh.run(peer.link, Scripts.pack(wanted.folder))
  return yield* Archives.copied(bytes, `${wanted.folder} on ${peer.link.destination}`)
})

/** Returns the PostgreSQL driver if the machine lacks it. A new machine inherits it for the key-value store. */
const fetchDriver = Effect.fnUntraced(function*({ own, peer, plan }: Found) {
  const path = `${Scripts.root}/node_modules/pg`
  const { env } = yield* Session
  if (own.files.includes(path)) return undefined
  if (String(plan.values["queue"]).startsWith("postgres") || env["SHOAL_KV_DATABASE"]) return yield* Archives.pg
  if (own.keys.length > 0 || peer?.survey.files.includes(path) !== true) return undefined
  return yield* Effect.catch(
    Archives.pg,
    ({ message, remedy }) => Effect.as(Cluster.warn(`${message}. ${remedy}`), undefined)
  )
})

/** Lists the steps that bring the machine in line with the plan. */
const prepare = Effect.fnUntraced(function*(found: Found) {
  const { connect, flags, keys, link, node, others, own, peer, plan } = found
  const { config } = plan
  const release = yield* fetchRelease(found)
  const folder = `${Scripts.root}/releases/${release?.version}`
  const program: Scripts.Program = [node.path, release === undefined ? own.entry ?? "" : `${folder}/${release.entry}`]
  const isNewNode = node.path !== own.node?.path
  const needsNode = isNewNode && !own.files.includes(node.path)
  const pg = yield* fetchDriver(found)
  const lacksKey = keys.slice(0, 1).some((key) => !own.keys.includes(key))
  const restarts = lacksKey || isNewNode || release !== undefined || pg !== undefined || plan.isChanged ||
    !own.isSettled
  const unpack = (to: string, { bytes, sha256 }: Archives.Archive, test?: string) =>
    Ssh.run(link, Scripts.unpack(to, { sha256, test }), bytes)
  const build = yield* Effect.cached(Archives.node(node.version, own.arch, flags))
  const members = (peer?.members ?? []).filter(({ id, status }) => status === "alive" && id !== config.name)
  const probers = yield* Cluster.reach(others, members, connect)
  const targets = members.map((each) => ({
    ...each,
    others: each.metadata ? [each.metadata.rpc, each.metadata.data] : []
  }))
  const machine = {
    name: config.name,
    destination: link.destination,
    http: MachinePlan.httpOf(config),
    address: plan.address
  }
  const installed = release?.version ?? own.installed
  const change: Rolling.Change = { machine, link, own, plan, program, installed, keys }
  const isServing = own.isActive && !lacksKey
  if (restarts && !flags.dryRun) yield* Rolling.lock([link, ...isServing ? probers.map((each) => each.link) : []])
  if (restarts && isServing) {
    const fleet = { flags: { ...flags, force: flags.force ?? false }, connect, machines: others }
    yield* Rolling.requireUp(fleet, peer?.members ?? [], config.name)
  }
  const steps: Array<readonly [label: string, work: Effect.Effect<unknown, CommandError, Session | Cipher>]> = []
  if (needsNode) steps.push([`fetch and verify Node.js ${node.version}`, build])
  if (restarts) {
    const script = Scripts.packages({ isolation: config.isolation === "required", node: needsNode })
    steps.push(["install missing system packages", Ssh.run(link, script)])
  }
  if (needsNode) {
    const upload = Effect.flatMap(build, (_) => unpack(MachinePlan.nodeFolder(node.version), _, "bin/node --version"))
    steps.push([`upload Node.js ${node.version}`, upload])
  }
  if (release !== undefined) steps.push([`upload Shoal ${release.version}`, unpack(folder, release)])
  if (pg !== undefined) steps.push(["upload the PostgreSQL driver", unpack(`${Scripts.root}/node_modules`, pg)])
  if (members.length > 0) {
    steps.push([
      "check the cluster ports",
      PortCheck.run({ machine: { name: config.name, link, node: node.path }, plan, keys, members: targets, probers })
    ])
  }
  if (restarts) {
    const label = `${own.keys.length > 0 ? "restart" : "start"} ${config.name} at ${plan.address}`
    steps.push([label, Effect.andThen(Rolling.validate(change), Rolling.install(change))])
  }
  const seeds = { add: [plan.address], remove: [] }
  const tell = Effect.forEach(probers, (each) => Ssh.run(each.link, changeSeeds(each.node, seeds)))
  const tidy = isNewNode && own.entry !== undefined ? Ssh.run(link, Scripts.prune(node.path)) : Effect.void
  const version = peer?.survey.release?.version ?? release?.version ?? own.release?.version
  return { steps, change, restarts, version, tell: Effect.andThen(tell, tidy) }
})

/** Returns the login's token. For a new login, creates one and saves the cluster's keys. */
const authorize = Effect.fnUntraced(
  function*({ flags, keys, link, login }: Found, { machine, program }: Rolling.Change) {
    const randomSuffix = randomBytes(3).toString("hex")
    const tokenName = `ssh-${(yield* Session).hostname.replace(/[^\w-].*/, "").slice(0, 24)}-${randomSuffix}`
    const token = login.context?.token ??
      String(yield* Ssh.run(link, Scripts.createToken(program, tokenName, machine.http))).trim()
    const id = yield* KeyToken.fingerprint(Result.getOrThrow(ClusterKey.parse(keys[0] ?? "")))
    const keyFile = login.context !== undefined
      ? undefined
      : yield* Contexts.writeFile(`${login.name}-${id}.key`, `${keys.join("\n")}\n`)
    if (keyFile !== undefined && !flags.json) {
      yield* (yield* Session).printError(
        `The cluster key is in ${keyFile}. Back it up: it controls the cluster and decrypts its backups.\n`
      )
    }
    return { token, keyFile }
  }
)

/** Verifies the node, and only then records the machine in the cluster and in the login. Counts the members. */
const record = Effect.fnUntraced(function*(
  { connect, flags, login, others, plan: { address } }: Found,
  { change, restarts, version }: Effect.Success<ReturnType<typeof prepare>>,
  token: string
) {
  const { machine } = change
  const fleet = {
    flags,
    connect,
    login: { name: login.name, token },
    machines: [...others.filter(({ name }) => name !== machine.name), machine]
  }
  const { alive, cluster } = yield* (restarts ? Rolling.confirm : Rolling.verify)(fleet, change, version)
  yield* Cluster.eventually(cluster.authorized(Roster.write(cluster.url, { ...machine, address })))
  yield* Cluster.publish(cluster, fleet.machines)
  const listed = yield* cluster.authorized(Roster.read(cluster.url))
  const machines = Roster.merge(fleet.machines, listed.filter(({ name }) => name !== machine.name))
  yield* Contexts.saveMachines(fleet.login, () => machines, {
    use: login.context === undefined || flags.context === undefined
  })
  const tiebreaker = alive.length === 2 ? yield* cluster.authorized(LastCopy.findTiebreaker(cluster.url)) : undefined
  return { members: alive.length, tiebreaker }
})

export const add = Effect.fn("MachineAdd.add")(
  function*(flags: Flags) {
    const { destination, dryRun } = flags
    const found = yield* Cluster.step(
      flags,
      "inspect the machine",
      Effect.flatMap(Tunnel.pool, (_) => inspect(flags, _))
    )
    const { login, node, own, plan: { address, config: { name } } } = found
    const prepared = yield* prepare(found)
    const { change, restarts, steps, tell, version } = prepared
    const changes = own.keys.length > 0 ? Rolling.describe(change) : []
    yield* Rolling.announce(flags, name, changes)
    const created = login.context === undefined && own.keys.length === 0
    const labels = steps.map(([label]) => label)
    const summary = {
      name,
      destination,
      address,
      context: login.name,
      release: version,
      node: node.version,
      created,
      changes
    }
    if (dryRun) {
      const heading = `would ${created ? "create a cluster on" : "add"} ${name}; nothing was changed`
      const value = { dryRun, ...summary, changed: restarts, steps: labels }
      return yield* Inspect.report(flags, value, [heading, ...labels].join("\n  "))
    }
    for (const [label, work] of steps) yield* Cluster.step(flags, label, work)
    const { keyFile, token } = yield* authorize(found, change)
    const verifying = Effect.tap(record(found, prepared, token), tell)
    const { members, tiebreaker } = yield* Cluster.step(flags, "verify the node", verifying)
    const cli = (yield* Session).version
    const readiness = restarts ? "ready" : "up to date"
    yield* Inspect.report(
      flags,
      { ...summary, changed: restarts, steps: labels, members, keyFile },
      `${name} is ${readiness} at ${address}, with Shoal ${version} on Node.js ${node.version}\n` +
        `The ${created ? "new " : ""}cluster has ${pluralize(members, "member")}, ` +
        `and commands now reach it over SSH (context ${login.name}).` +
        (members === 2 ? `\nNote: ${Advice.ofPair(tiebreaker)}.` : "") +
        (Survey.isNewer(cli, version ?? cli) ? `\nTo move it to Shoal ${cli}, run \`shoal machine upgrade\`.` : "")
    )
  },
  Effect.scoped,
  Effect.provide(NodeCipher.layer)
)
