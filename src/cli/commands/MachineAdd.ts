/** `shoal machine add`: turns a machine into a member of the cluster over SSH, or creates the cluster.
 *
 * Each run compares the machine with the plan and performs only the missing steps, so it can always be repeated. */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Result from "effect/Result"
import { randomBytes } from "node:crypto"
import * as Path from "node:path"
import process from "node:process"
import * as Endpoint from "../../config/Endpoint.ts"
import type { Cipher } from "../../membership/Cipher.ts"
import * as ClusterKey from "../../membership/ClusterKey.ts"
import * as NodeCipher from "../../node/NodeCipher.ts"
import * as Interfaces from "../../os/Interfaces.ts"
import * as TextFile from "../../os/TextFile.ts"
import * as Contexts from "../Contexts.ts"
import { CommandError, usage } from "../Failure.ts"
import * as KeyOption from "../KeyOption.ts"
import * as KeyToken from "../KeyToken.ts"
import * as Archives from "../machine/Archives.ts"
import * as Cluster from "../machine/Cluster.ts"
import * as MachinePlan from "../machine/MachinePlan.ts"
import * as PortCheck from "../machine/PortCheck.ts"
import * as Scripts from "../machine/Scripts.ts"
import * as Ssh from "../machine/Ssh.ts"
import * as SshText from "../machine/SshText.ts"
import * as Survey from "../machine/Survey.ts"
import * as Tunnel from "../machine/Tunnel.ts"
import { Session } from "../Session.ts"
import * as Inspect from "./Inspect.ts"
import { configuration, type UpFlags } from "./Up.ts"

interface Flags extends Omit<UpFlags, "dieWithParent">, Cluster.Flags, Archives.NodeSource {
  readonly destination: string
  readonly nodeVersion: string | undefined
}

/** Returns the Node.js version that the user asked for, if any. */
const checkFlags = Effect.fnUntraced(function*({ destination, nodeArchive, nodeVersion }: Flags) {
  if (!SshText.isDestination(destination)) {
    return yield* usage(`"${destination}" is not USER@HOST, an SSH alias or ssh://USER@HOST:PORT`)
  }
  const archived = /^node-v(.+)-linux-\w+\.tar\.gz$/.exec(Path.basename(nodeArchive ?? ""))?.[1]
  if (nodeArchive !== undefined && archived === undefined) {
    return yield* usage("--node-archive: expected an official file name, such as node-v24.11.0-linux-x64.tar.gz")
  }
  const version = nodeVersion?.replace(/^v/, "") ?? archived
  return version === undefined || /^\d+\.\d+\.\d+$/.test(version) && MachinePlan.isSupportedNode(version)
    ? version
    : yield* usage(`Node.js ${version} is not supported; give a full version from 22.19.0 on, other than 23`)
})

/** Finds a running member, preferring one on another machine. */
const findPeer = Effect.fnUntraced(function*(context: Contexts.Context, destination: string, connect: Tunnel.Connect) {
  const machines = Contexts.machinesOf(context)
  const others = machines.filter((each) => each.destination !== destination)
  if (others.length === 0) return undefined
  const cluster = yield* Cluster.open(
    context,
    [...others, ...machines.filter((each) => !others.includes(each))],
    connect
  )
  const { link, machine } = cluster.route()
  const members = yield* Cluster.eventually(cluster.members)
  const address = Endpoint.parse(members.find(({ id }) => id === machine.name)?.address ?? "")
  return { link, members, survey: yield* Cluster.survey(link), host: Result.getOrUndefined(address)?.host }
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
  const wanted = yield* checkFlags(flags)
  const file = yield* configuration(flags.config ?? env["SHOAL_CONFIG"])
  const login = yield* Cluster.findLogin(flags)
  const link = yield* connect(destination)
  const isKnown = login.context?.machines?.some((each) => each.destination === destination) === true
  // A known machine can be repaired even if the whole cluster is down.
  const peer = login.context && (yield* Effect.catchIf(
    findPeer(login.context, destination, connect),
    ({ reason }) => isKnown && reason === "unreachable",
    ({ message }) => Effect.as(Cluster.warn(message), undefined)
  ))
  const own = yield* Cluster.survey(link, peer?.host)
  if (login.context !== undefined && (peer?.survey ?? own).keys.length === 0) {
    return yield* new CommandError({
      message: `no node of the login ${login.name} is running, so ${destination} has no cluster to join`,
      remedy: `Start one. To create a new cluster instead, run \`shoal logout ${login.name}\` first.`
    })
  }
  const interfaces = Object.groupBy(
    own.addresses.map((each) => ({ ...each, family: Endpoint.isIPv4(each.address) ? "IPv4" : "IPv6" })),
    ({ device }) => device
  )
  const addressOn = (place: string) => Interfaces.find(place, interfaces)
  const given = { flags, env, file, addressOn, textOf: TextFile.readSync }
  // A machine that is only stopped has left, but keeps its name.
  const stopped = login.context?.machines?.filter((each) => each.destination !== destination) ?? []
  const members = (peer?.members ?? []).map((each) =>
    each.status === "left" && stopped.some(({ name }) => name === each.id) ? { ...each, status: "dead" } : each
  )
  const input = { destination, given, own, peer: peer?.survey, members }
  const plan = yield* Effect.fromResult(MachinePlan.make(input))
  const node = MachinePlan.chooseNode(input, { local: process.versions.node, wanted })
  if (!MachinePlan.isSupportedNode(node.version)) {
    return yield* usage(`--node-version: required, because nodes cannot use this computer's Node.js ${node.version}`)
  }
  const keys = yield* chooseKeys(yield* KeyOption.read(flags, env, file?.values), peer?.survey.keys ?? own.keys)
  return { flags, connect, login, link, peer, own, plan, node, keys }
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

/** Lists the steps that bring the machine in line with the plan. */
const prepare = Effect.fnUntraced(function*(found: Found) {
  const { connect, flags, keys, link, login, node, own, peer, plan } = found
  const { config } = plan
  const release = yield* fetchRelease(found)
  const folder = `${Scripts.root}/releases/${release?.version}`
  const program: Scripts.Program = [node.path, release === undefined ? own.entry ?? "" : `${folder}/${release.entry}`]
  const isNewNode = node.path !== own.node?.path
  const needsNode = isNewNode && !own.files.includes(node.path)
  const hasPg = own.files.includes(`${Scripts.root}/node_modules/pg`)
  const pg = String(plan.values["queue"]).startsWith("postgres") && !hasPg ? yield* Archives.pg : undefined
  const restarts = isNewNode || release !== undefined || pg !== undefined || plan.isChanged || !own.isSettled
  const unpack = (to: string, { bytes, sha256 }: Archives.Archive, test?: string) =>
    Ssh.run(link, Scripts.unpack(to, { sha256, test }), bytes)
  const build = yield* Effect.cached(Archives.node(node.version, own.arch, flags))
  const members = (peer?.members ?? []).filter(({ id, status }) => status === "alive" && id !== config.name)
  const probers = yield* Cluster.reach(login.context ? Contexts.machinesOf(login.context) : [], members, connect)
  const targets = members.map((each) => ({
    ...each,
    others: each.metadata ? [each.metadata.rpc, each.metadata.data] : []
  }))
  const machine = { name: config.name, link, node: node.path }
  const settings = Formatter.formatJson(plan.values)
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
    steps.push(["check the cluster ports", PortCheck.run({ machine, plan, keys, members: targets, probers })])
  }
  if (restarts) {
    const label = `${own.keys.length > 0 ? "restart" : "start"} ${config.name} at ${plan.address}`
    steps.push([label, Ssh.run(link, Scripts.install(program, settings, keys))])
  }
  const seeds = { add: [plan.address], remove: [] }
  const tell = Effect.forEach(probers, (each) => Ssh.run(each.link, Scripts.changeSeeds(each.node, seeds)))
  const version = peer?.survey.release?.version ?? release?.version ?? own.release?.version
  return { steps, program, restarts, version, tell }
})

/** Saves the machine in the login. For a new login, also creates its token and saves the cluster's keys. */
const remember = Effect.fnUntraced(function*({ flags, keys, link, login, plan }: Found, program: Scripts.Program) {
  const { destination } = flags
  const machine = { name: plan.config.name, destination, http: MachinePlan.httpOf(plan.config) }
  const tokenName = `ssh-${(yield* Session).hostname.replace(/[^\w-].*/, "").slice(0, 24)}-${
    randomBytes(3).toString("hex")
  }`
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
  const machines = yield* Contexts.saveMachines({ name: login.name, token }, (saved) => [
    ...saved.filter((each) => each.name !== machine.name && each.destination !== destination),
    machine
  ], { use: login.context === undefined || flags.context === undefined })
  return { machine, machines, token, keyFile }
})

/** Waits until the node is ready, and another member sees it alive on the cluster's release. */
const verify = Effect.fnUntraced(function*(
  { connect, link, login, plan }: Found,
  { machine, machines, token }: Effect.Success<ReturnType<typeof remember>>,
  version: string | undefined
) {
  const cluster = yield* Cluster.open({ name: login.name, token }, machines, connect)
  const failed = (problem: string) =>
    new CommandError({
      reason: "not-joined",
      retryable: true,
      message: `${machine.name} was installed, but ${problem}`,
      remedy: "See `journalctl -u shoal` on the machine, and run this command again."
    })
  return yield* Cluster.eventually(Effect.gen(function*() {
    if (!(yield* Ssh.isReady(link, machine.http))) return yield* failed("is not ready")
    const alive = (yield* cluster.members).filter(({ status }) => status === "alive")
    const witness = cluster.route().machine.name
    const self = alive.find(({ address, id }) => id === machine.name && address === plan.address)
    if (self === undefined) return yield* failed(`${witness} does not see it as a member`)
    if (machines.length > 1 && alive.length === 1) return yield* failed("it sees no other member")
    const release = plan.values["release"] ?? version
    if (self.release !== release) return yield* failed(`runs ${self.release} instead of ${String(release)}`)
    return alive.length
  }))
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
    const { program, restarts, steps, tell, version } = yield* prepare(found)
    const created = login.context === undefined && own.keys.length === 0
    const labels = steps.map(([label]) => label)
    const summary = { name, destination, address, context: login.name, release: version, node: node.version, created }
    if (dryRun) {
      const heading = `would ${created ? "create a cluster on" : "add"} ${name}; nothing was changed`
      const value = { dryRun, ...summary, changed: restarts, steps: labels }
      return yield* Inspect.report(flags, value, [heading, ...labels].join("\n  "))
    }
    for (const [label, work] of steps) yield* Cluster.step(flags, label, work)
    const saved = yield* remember(found, program)
    const members = yield* Cluster.step(flags, "verify the node", Effect.tap(verify(found, saved, version), tell))
    yield* Inspect.report(
      flags,
      { ...summary, changed: restarts, steps: labels, members, keyFile: saved.keyFile },
      `${name} is ${
        restarts ? "ready" : "up to date"
      } at ${address}, with Shoal ${version} on Node.js ${node.version}\n` +
        `The ${created ? "new " : ""}cluster has ${members} member${members === 1 ? "" : "s"}, ` +
        `and commands now reach it over SSH (context ${login.name}).`
    )
  },
  Effect.scoped,
  Effect.provide(NodeCipher.layer)
)
