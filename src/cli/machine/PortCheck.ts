/** Checks the cluster's ports between a machine and the members, in both directions, before the machine joins.
 *
 * A node only answers authentic datagrams, so UDP is tested with a real ping. The ping names the node as its own
 * sender, which makes it acknowledge the ping and do nothing else. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Endpoint from "../../config/Endpoint.ts"
import { Cipher } from "../../membership/Cipher.ts"
import * as ClusterKey from "../../membership/ClusterKey.ts"
import * as Keyring from "../../membership/Keyring.ts"
import * as Sealing from "../../membership/Sealing.ts"
import * as Member from "../../swim/Member.ts"
import * as Codec from "../../wire/Codec.ts"
import * as Envelope from "../../wire/Envelope.ts"
import * as Packet from "../../wire/Packet.ts"
import { CommandError } from "../Failure.ts"
import type { Plan } from "./MachinePlan.ts"
import * as Scripts from "./Scripts.ts"
import * as Ssh from "./Ssh.ts"

/** A node's gossip address, and the addresses of its other TCP listeners. */
export interface Target {
  readonly id: string
  readonly address: string
  readonly others: ReadonlyArray<string>
}

/** A machine that can run probes. */
export interface Prober {
  readonly name: string
  readonly link: Ssh.Link
  readonly node: string
}

/** Stands in for a node that is not running yet. If it is running, it answers the probes itself. */
const listen =
  `const failed = (error) => { if (error.code !== "EADDRINUSE") console.error(error.message), process.exit(1) }
const ready = (server) => new Promise((done) => server.on("listening", done).on("error", failed).on("error", done))
const udp = require("dgram").createSocket(input[0].host.includes(":") ? "udp6" : "udp4")
udp.on("message", (_, from) => udp.send("1", from.port, from.address)).bind(input[0].port, input[0].host)
const tcp = input.map((at) => require("net").createServer((socket) => socket.destroy()).listen(at))
Promise.all([udp, ...tcp].map(ready)).then(() => console.log("ready"))
process.stdin.on("end", () => process.exit()).resume()`

/** Prints the label of each probe that gets no answer within four seconds. */
const probe =
  `const open = new Set(input), end = () => process.stdout.write([...open].map((each) => each.label + "\\n").join(""), () => process.exit())
for (const each of input) {
const pass = () => open.delete(each) && open.size === 0 && end(), { host, pings, port } = each
if (!pings) { require("net").connect(port, host, pass).on("error", () => {}); continue }
const udp = require("dgram").createSocket(host.includes(":") ? "udp6" : "udp4", pass).on("error", () => {})
pings.forEach((ping, at) => setTimeout(() => udp.send(Buffer.from(ping, "base64"), port, host), at * 700))
}
setTimeout(end, 4000)`

const endpoints = (addresses: ReadonlyArray<string>) =>
  addresses.map(Endpoint.parse).filter(Result.isSuccess).map(({ success }) => success).filter(({ port }) => port > 0)

export interface Options {
  readonly machine: Prober
  readonly plan: Plan
  readonly keys: ReadonlyArray<string>
  readonly members: ReadonlyArray<Target>
  readonly probers: ReadonlyArray<Prober>
}

export const run = Effect.fnUntraced(
  function*({ keys, machine, members, plan: { address, config }, probers }: Options) {
    const given = keys.map(ClusterKey.parse).filter(Result.isSuccess).map(({ success }) => success)
    const made = yield* Effect.orDie(Keyring.make({ given, saved: undefined, save: () => Effect.void }))
    if (made === undefined) return yield* new CommandError({ message: "the cluster's keys are invalid" })
    const sealing = Sealing.sealed({
      label: Envelope.label(config.label),
      ring: made.keyring.ring,
      cipher: yield* Cipher
    })
    const { encode } = Sealing.around(Packet.make(Codec.binary), sealing)
    const ping = (id: Member.MemberId) =>
      Buffer.from(encode([{ _tag: "Ping", seq: 1, target: id, from: id, bootId: 1, digest: 0 }])).toString("base64")
    const blocked = ({ link, name, node }: Prober, targets: ReadonlyArray<Target>) => {
      const probes = targets.flatMap(({ address, id, others }) => {
        const label = (protocol: string, at: Endpoint.Endpoint) =>
          `${protocol} ${at.port} from ${name} to ${id} (${at.host})`
        const pings = Array.from({ length: 5 }, () => ping(Member.id(id)))
        return [
          ...endpoints([address]).map((at) => ({ ...at, label: label("UDP", at), pings })),
          ...endpoints([address, ...others]).map((at) => ({ ...at, label: label("TCP", at) }))
        ]
      })
      return Effect.map(Ssh.run(link, Scripts.evaluate("probe", node, probe, probes)), String)
    }
    const { host } = config.advertise ?? config.bind
    const others = [config.rpc, config.data].map(({ port }) => Endpoint.format({ host, port }))
    const checks = [
      blocked(machine, members),
      ...probers.map((each) => blocked(each, [{ id: config.name, address, others }]))
    ]
    const lines = yield* Ssh.during(
      machine.link,
      Scripts.evaluate("listen", machine.node, listen, [config.bind, config.rpc, config.data]),
      Effect.all(checks, { concurrency: 8 })
    )
    if (lines.join("") === "") return
    return yield* new CommandError({
      reason: "ports-blocked",
      message: `these cluster ports are blocked:\n${lines.join("").trim()}`,
      remedy: "Open them in the firewall, or choose another address with --bind, and run this command again."
    })
  }
)
