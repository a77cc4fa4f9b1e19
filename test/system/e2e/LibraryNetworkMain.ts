/** The script of `LibraryNetwork.test.ts`, which runs it in new namespaces. Prints the name of each step that passes. */
import assert from "node:assert/strict"
import { type ChildProcess, execFileSync, spawn } from "node:child_process"
import { randomBytes } from "node:crypto"
import * as Fs from "node:fs"
import * as Path from "node:path"
import process from "node:process"
import * as Hosts from "../../simulation/replicated/Hosts.ts"
import { waitUntil } from "../../tools/Waiting.ts"

const root = Path.resolve(import.meta.dirname, "../../..")
const project = process.argv[2] ?? assert.fail("pass the project's directory")
const names = ["a", "b", "c"]

/** The tutorial has no map, and sends no broadcast that fills a datagram. */
const burstProgram = `
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Console, Effect, Layer, Option, Schema, Stream } from "effect"
import { Broadcast, Membership, NodeMember } from "shoal"
import { findUser, logIn, sessions } from "./logins.ts"

const Note = Broadcast.define({ name: "note", schema: Schema.String })

Effect.gen(function*() {
  const { broadcast, messages, ready, self } = yield* Membership.Membership
  const { id } = yield* self
  const count = Effect.andThen(Stream.runDrain(Stream.take(messages(Note), 100)), Console.log("got the burst"))
  yield* Effect.forkScoped(count, { startImmediately: true })
  yield* ready
  if (id === "a") yield* Effect.retry(logIn("token", "Ada"), { times: 5 })
  yield* Console.log("the user is " + Option.getOrNull(yield* Effect.retry(findUser("token"), { times: 5 })))
  if (id === "c") for (let i = 0; i < 100; i++) yield* broadcast(Note, String(i).padStart(47, "0"))
  yield* Effect.never
}).pipe(Effect.scoped, Effect.provide(Layer.provideMerge(sessions, NodeMember.layerFromEnv)), NodeRuntime.runMain)
`
Fs.writeFileSync(Path.join(project, "burst.ts"), burstProgram)
for (const file of ["cache.ts", "reports.ts", "squares.ts", "layers/logins.ts"]) {
  Fs.copyFileSync(Path.join(root, "examples", file), Path.join(project, Path.basename(file)))
}

// The settings and the open ports come from the checklist itself.
const tutorial = Fs.readFileSync(Path.join(root, "docs/library/tutorial.md"), "utf8")
const checklist = Array.from(tutorial.matchAll(/^\| `(SHOAL_\w+)` \| `(\S+:(\d+))` \|([^|]*)\|/gm))
const settings = Object.fromEntries(checklist.map(([, variable, value]) => [variable, value]))
const allowed = checklist.flatMap(([, , , port, firewall = ""]) =>
  Array.from(firewall.matchAll(/TCP|UDP/g), ([protocol]) => `-p ${protocol} --dport ${port}`)
)
const key = randomBytes(32).toString("base64")

Hosts.setUp()
for (const name of names) {
  const run = (command: string) => execFileSync("ip", [...Hosts.open(name), ...command.split(" ")])
  run("ip link set eth0 mtu 1280")
  // Like many tunnels, the path drops fragments. The kernel has reassembled them by the time that this rule runs.
  run("iptables -A INPUT -p udp -m length --length 1281: -j DROP")
  for (const rule of ["-i lo", "-p tcp -m conntrack --ctstate ESTABLISHED", ...allowed]) {
    run(`iptables -A INPUT ${rule} -j ACCEPT`)
  }
  run("iptables -P INPUT DROP")
}

const hostsFile = Path.join(project, "hosts")
Fs.writeFileSync(hostsFile, "")
execFileSync("mount", ["--bind", hostsFile, "/etc/hosts"])

const members = new Map<string, { readonly child: ChildProcess; output: string }>()

/** The seed's name lists the members that have been started, as a headless Kubernetes service does. */
const start = (name: string, command: string, variables: Record<string, string> = {}): void => {
  const [seed] = settings["SHOAL_JOIN"].split(":")
  Fs.appendFileSync(hostsFile, `${Hosts.addressOf(name)} ${seed}\n`)

  const env = { ...process.env, RESOLV_MULTI: "on", ...settings, SHOAL_NAME: name, SHOAL_KEY: key, ...variables }
  const child = spawn("ip", [...Hosts.open(name), process.execPath, ...command.split(" ")], { cwd: project, env })
  const member = { child, output: "" }
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk) => member.output += chunk)
  members.set(name, member)
}

const outputOf = (name: string): string => members.get(name)?.output ?? ""

const prints = (name: string, pattern: RegExp): Promise<boolean> =>
  waitUntil(`${name} prints ${pattern}`, () => pattern.test(outputOf(name)), 60_000)

const joins = async (...args: Parameters<typeof start>): Promise<void> => {
  start(...args)
  await prints(args[0], /joined the cluster|starting a new cluster/)
}

const steps: Readonly<Record<string, () => Promise<void>>> = {
  async cache() {
    for (const name of names) await joins(name, name === "c" ? "cache.ts 7" : "cache.ts")
    for (const name of names) await prints(name, /still has Grace/)
  },
  async reports() {
    for (const name of names) await joins(name, "reports.ts")
    await prints("a", /sends a report/)
    members.get("a")?.child.kill()
    await prints("b", /sends a report/)
  },
  async squares() {
    await joins("a", "squares.ts", { SHOAL_TAG: "zone=eu" })
    await joins("b", "squares.ts")
    await joins("c", "squares.ts 12")
    await prints("c", /144, says a/)
  },
  async randomPort() {
    await joins("a", "squares.ts", { SHOAL_TAG: "zone=eu", SHOAL_RPC: "" })
    await joins("b", "squares.ts 12")
    await prints("b", new RegExp(`${Hosts.addressOf("a")}:\\d+ timed out.*SHOAL_RPC`))
  },
  async mapAndBurst() {
    for (const name of names) {
      await joins(name, "burst.ts")
      await prints(name, /the user is Ada/)
    }
    for (const name of names) await prints(name, /got the burst/)
    assert.equal(outputOf("c").match(/datagramBudget/g)?.length, 1)
  }
}

for (const [name, step] of Object.entries(steps)) {
  try {
    await step()
    for (const newcomer of names.slice(1)) assert.doesNotMatch(outputOf(newcomer), /starting a new cluster/)
  } catch (cause) {
    throw new Error(names.map((member) => `${member}:\n${outputOf(member)}`).join("\n"), { cause })
  }
  console.log(name)

  for (const { child } of members.values()) {
    child.kill("SIGKILL")
    await waitUntil("a member exits", () => child.exitCode !== null || child.signalCode !== null)
  }
  members.clear()
  Fs.truncateSync(hostsFile)
}
