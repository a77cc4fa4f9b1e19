/** The script of `ZoneOutage.extended.test.ts`, which runs it in new namespaces. Prints what the healthy members saw as JSON. */
import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import { createInterface } from "node:readline"
import { setTimeout as sleep } from "node:timers/promises"
import * as Hosts from "../../simulation/replicated/Hosts.ts"
import { waitUntil } from "../../tools/Waiting.ts"

const project = process.argv[2] ?? assert.fail("pass the project's directory")
const healthy = "abcdef".split("")
const zone = "xyz".split("")
/** These end at about the time at which the zone's members reach their verdicts. */
const outageSeconds = [7, 8, 7.5, 6, 7, 9, 8, 6.5, 12, 7]

/** Reports its view, and keeps a call running on the member that its argument names. */
const program = `
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Layer, Stream } from "effect"
import { Rpc, RpcGroup } from "effect/rpc"
import { Membership, NodeMember, PeerRpc } from "shoal"

const Work = RpcGroup.make(Rpc.make("work"))
const server = PeerRpc.layerServer(process.env.SHOAL_NAME, Work).pipe(
  Layer.provide(Work.toLayer({ work: () => Effect.sleep("1 second") }))
)

Effect.gen(function*() {
  const { changes, health } = yield* Membership.Membership
  const onChange = (change) => change._tag === "Failed" ? Console.log("failed " + change.member.id) : Effect.void
  yield* Effect.forkScoped(Stream.runForEach(changes, onChange))

  const report = Effect.flatMap(health, ({ alive, score }) => Console.log("calm " + (alive === 8 && score === 0)))
  yield* Effect.forkScoped(Effect.forever(Effect.delay(report, 500)))

  const { work } = yield* PeerRpc.client(process.argv[2], Work)
  yield* Effect.forever(Effect.matchEffect(work(), {
    onSuccess: () => Console.log("called"),
    onFailure: ({ message }) => Effect.andThen(Console.log("error " + message), Effect.sleep(500))
  }))
}).pipe(
  Effect.scoped,
  Effect.provide(server.pipe(Layer.provideMerge(PeerRpc.layer()), Layer.provideMerge(NodeMember.layerFromEnv))),
  NodeRuntime.runMain
)
`
Fs.writeFileSync(Path.join(project, "member.js"), program)

const seen = { calls: 0, zoneFailures: 0, falseVerdicts: new Array<string>(), failedCalls: new Array<string>() }
const calm = new Set<string>()
const calling = new Set<string>()
let isWatching = false

const onLine = (name: string, line: string): void => {
  const [kind, value = ""] = line.split(" ")
  if (kind === "calm") calm[value === "true" ? "add" : "delete"](name)
  if (kind === "called") calling.add(name)
  if (!isWatching || !healthy.includes(name)) return

  if (kind === "called") seen.calls++
  if (kind === "error") seen.failedCalls.push(`${name}: ${line}`)
  if (kind === "failed" && zone.includes(value)) seen.zoneFailures++
  if (kind === "failed" && healthy.includes(value)) seen.falseVerdicts.push(`${name}: ${line}`)
}

Hosts.setUp()
const names = [...healthy, ...zone]
for (const name of names) Hosts.open(name)

for (const [index, name] of names.entries()) {
  const env = {
    ...process.env,
    SHOAL_NAME: name,
    SHOAL_BIND: `${Hosts.addressOf(name)}:7946`,
    SHOAL_JOIN: `${Hosts.addressOf("a")}:7946`,
    SHOAL_KEY: Buffer.alloc(32, 1).toString("base64")
  }
  const command = [...Hosts.open(name), process.execPath, "member.js", healthy[(index + 1) % healthy.length] ?? "a"]
  const child = spawn("ip", command, { cwd: project, env, stdio: ["ignore", "pipe", "inherit"] })
  createInterface(child.stdout).on("line", (line) => onLine(name, line))
}

const settle = () =>
  waitUntil("all members are calm", () => calm.size === names.length && calling.size === names.length)

await settle()
isWatching = true
for (const seconds of outageSeconds) {
  const heal = Hosts.partition(healthy, zone)
  await sleep(1000 * seconds)
  heal()
  // A false suspicion would take this long to expire.
  await sleep(5000)
  await settle()
}

console.log(JSON.stringify(seen))
process.exit(0)
