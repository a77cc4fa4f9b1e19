/** Benchmarks the control plane on loopback: registration latency and throughput, and the memory, lookup and
 * snapshot costs of a table with 100,000 functions.
 *
 * Runs eight processes: the master, three replicas, two standby nodes and two writers. */
import { type ChildProcess, fork } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import * as Os from "node:os"
import * as Path from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import * as RoutingTable from "../../src/library/cluster/routing/RoutingTable.ts"
import * as Member from "../../src/library/swim/Member.ts"
import type { Answer, Order } from "./ControlMain.ts"
import { type Row, row } from "./Row.ts"

const table = 100_000
const pace = 1000
const paced = 5000
const alone = 100
const warm = 500
/** Lookups per batch, the number of batches, the number of warm-up batches, and the pause between batches in
 * milliseconds. */
const lookups = 500
const rounds = 30
const compiling = 6
const pause = 100
/** Additional batches that measure a fully warmed-up node. */
const later = 30
const snapshots = 10

class Peer {
  readonly name: string
  readonly process: ChildProcess
  gossip = ""

  /** `folder` collects the files that a killed process leaves behind. */
  constructor(name: string, folder: string) {
    this.name = name
    this.process = fork(Path.join(import.meta.dirname, "ControlMain.ts"), {
      execArgv: ["--expose-gc"],
      env: { ...process.env, TMPDIR: folder },
      stdio: ["ignore", "ignore", "inherit", "ipc"]
    })
  }

  /** Only one request may be pending at a time. */
  ask<Tag extends Answer["_tag"]>(tag: Tag, order: Order): Promise<Extract<Answer, { readonly _tag: Tag }>> {
    return new Promise((resolve, reject) => {
      const ended = () => reject(new Error(`${this.name} ended`))
      this.process.once("exit", ended)
      this.process.once("message", (message) => {
        this.process.off("exit", ended)
        const answer = message as Answer
        if (answer._tag === tag) resolve(answer as Extract<Answer, { readonly _tag: Tag }>)
        else reject(new Error(`${this.name} answered ${answer._tag} to ${order._tag}`))
      })
      this.process.send(order)
    })
  }
}

class Peers {
  readonly folder = mkdtempSync(Path.join(Os.tmpdir(), "shoal-bench-"))
  readonly all: Array<Peer> = []

  async add(name: string, eligible: boolean): Promise<Peer> {
    const peer = new Peer(name, this.folder)
    const join = this.all.slice(0, 1).map(({ gossip }) => gossip)
    const dataDir = Path.join(this.folder, `${name}-${peer.process.pid ?? 0}`)
    const { gossip } = await peer.ask("Started", { _tag: "Start", settings: { name, dataDir, join, eligible } })
    peer.gossip = gossip
    this.all.push(peer)
    return peer
  }

  async kill(peer: Peer): Promise<void> {
    this.all.splice(this.all.indexOf(peer), 1)
    const ended = new Promise((resolve) => peer.process.once("exit", resolve))
    peer.process.kill("SIGKILL")
    await ended
  }

  /** Waits for membership to converge and returns the nodes by role. */
  async settled(): Promise<{ readonly master: Peer; readonly replicas: Array<Peer>; readonly workers: Array<Peer> }> {
    for (let tries = 0; tries < 600; tries++) {
      const states = await Promise.all(this.all.map((peer) => peer.ask("State", { _tag: "State" })))
      const having = (role: string) => this.all.filter((_, i) => states[i]?.role === role)
      const [master] = having("master")
      const same = states.every((state) => state.alive === this.all.length && state.master === master?.name)
      if (master !== undefined && same) return { master, replicas: having("replica"), workers: having("worker") }
      await sleep(50)
    }
    throw new Error("the cluster did not converge")
  }

  end(): void {
    for (const { process } of this.all) process.kill("SIGKILL")
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 })
  }
}

/** Registers routes on `writer` and measures how long each takes to reach all `replicas`. */
const visible = async (
  writer: Peer,
  replicas: ReadonlyArray<Peer>,
  load: { readonly prefix: string; readonly count: number; readonly perSecond: number; readonly before: number }
): Promise<{ readonly took: Array<number>; readonly seconds: number }> => {
  const { before, ...rest } = load
  const watching = replicas.map((peer) =>
    peer.ask("Watched", { _tag: "Watch", until: before + load.count, every: load.perSecond === 0 ? 10 : 1 })
  )
  const { at } = await writer.ask("Registered", { _tag: "Register", ...rest })
  const all = await Promise.all(watching)
  const took = at.map((begun, i) =>
    Math.max(...all.map(({ seen }) => (seen.find(([, routes]) => routes > before + i)?.[0] ?? Number.NaN) - begun))
  )
  const last = Math.max(...all.map(({ seen }) => seen.at(-1)?.[0] ?? Number.NaN))
  return { took, seconds: (last - (at[0] ?? Number.NaN)) / 1000 }
}

/** Measures in-process lookups, averaged over batches of 1,000. Uses both fresh strings, as received from the
 * network, and reused strings, as cached by a gateway. */
const inMemory = (): ReadonlyArray<Row> => {
  const textOf = (i: number): string => Buffer.from(`e${String(i).padStart(63, "0")}`).toString()
  const self = RoutingTable.make()
  for (let i = 0; i < table; i++) {
    const node = Member.id(`w${i % 2}`)
    RoutingTable.merge(self, { version: textOf(i), node, bootId: 1 + i % 2, counter: i + 1, live: true })
  }
  const counts = (): boolean => true
  const first: Array<number> = []
  const again: Array<number> = []
  for (let round = 0; round < 300; round++) {
    const versions = Array.from({ length: 1000 }, (_, i) => textOf((round * 1000 + i) * 7919 % table))
    for (const into of [first, again]) {
      let found = 0
      const begun = performance.now()
      for (const version of versions) found += RoutingTable.nodes(self, version, counts).length
      if (round >= 100) into.push(performance.now() - begun)
      if (found !== versions.length) throw new Error("some lookups found no route")
    }
  }
  return [row("control.look-up-in-memory", "µs", again), row("control.look-up-in-memory-of-a-new-text", "µs", first)]
}

/** Compares a worker's lookups with a bare TCP round trip. Both are several times slower when the processes run on
 * different cores and one core sleeps, so they alternate in short batches. V8 finishes optimizing after about
 * 15,000 lookups, so later batches are reported separately. */
const lookingUp = async ({ master, reader }: Cast, each: number): Promise<ReadonlyArray<Row>> => {
  const versions = (round: number) =>
    Array.from({ length: lookups }, (_, i) => {
      const at = Math.floor((i + round % rounds / rounds) * each / lookups)
      return `e${String(at).padStart(63, "0")}`
    })
  const { port } = await master.ask("Listening", { _tag: "Listen" })
  const bare: Array<number> = []
  const looked: Array<number> = []
  const compiled: Array<number> = []
  for (let round = 0; round < rounds + later; round++) {
    const { took } = await reader.ask("Looked", { _tag: "Look", versions: versions(round) })
    if (round >= rounds) compiled.push(...took)
    else if (round >= compiling) looked.push(...took)
    bare.push(...(await reader.ask("Looked", { _tag: "Echo", port, count: lookups })).took)
    await sleep(pause)
  }
  const beside = row("control.bare-tcp-round-trip", "ms", bare)
  const control = { name: beside.name, p50: beside.p50 }
  return [
    ...inMemory(),
    beside,
    row("control.look-up-by-rpc", "ms", looked, control),
    row("control.look-up-by-rpc-compiled", "ms", compiled, control)
  ]
}

/** Kills replicas one at a time. Measures how long each successor takes to load the table after gaining the role,
 * and the master's longest stall during that time. */
const takeOver = async (peers: Peers, rounds: number, progress: (line: string) => void) => {
  const took: Array<number> = []
  const stood: Array<number> = []
  const own: Array<number> = []
  for (let round = 0; round < rounds; round++) {
    const { master, replicas, workers } = await peers.settled()
    const [oldest] = replicas
    const next = workers.find(({ name }) => !name.startsWith("w"))
    if (oldest === undefined || next === undefined) throw new Error("no replica to replace")
    const { routes } = await master.ask("State", { _tag: "State" })
    await master.ask("Stalled", { _tag: "Stall" })
    const becoming = next.ask("Became", { _tag: "Become", role: "replica", routes })
    await peers.kill(oldest)
    const became = await becoming
    const { stalls } = await master.ask("Stalled", { _tag: "Stall" })
    const during = stalls.filter(({ at, stoodMs }) => at > became.role && at - stoodMs < became.routes)
    took.push(became.routes - became.role)
    stood.push(Math.max(0, ...during.map(({ stoodMs }) => stoodMs)))
    own.push(Math.max(0, ...during.map(({ ownMs }) => ownMs)))
    const last = [took, stood, own].map((all) => all.at(-1)?.toFixed(0))
    progress(
      `snapshot ${round + 1} of ${rounds}: ${last[0]} ms, master stalled for ${last[1]} ms (${
        last[2]
      } ms excluding CPU wait)`
    )
    await peers.add(`c${round + 10}`, true)
  }
  return { took, stood, own }
}

/** Returns each node's role once the cluster has converged. */
const casting = async (peers: Peers) => {
  for (const name of ["c1", "c2", "c3", "c4", "c5", "c6"]) await peers.add(name, true)
  const writers = [await peers.add("w1", false), await peers.add("w2", false)]
  const { master, replicas, workers } = await peers.settled()
  const [first, second] = writers
  const [replica] = replicas
  const reader = workers.find((peer) => !writers.includes(peer))
  if (first === undefined || second === undefined || replica === undefined || reader === undefined) {
    throw new Error("the nodes have unexpected roles")
  }
  return { master, replicas, replica, first, second, reader }
}
type Cast = Awaited<ReturnType<typeof casting>>

/** Measures how long a registration takes to reach every replica, with and without load. */
const visibility = async ({ first, replicas }: Cast, progress: (line: string) => void): Promise<ReadonlyArray<Row>> => {
  const calm = await visible(first, replicas, { prefix: "b", count: alone, perSecond: 10, before: warm })
  progress("finished sequential registrations")
  const loaded = await visible(first, replicas, { prefix: "c", count: paced, perSecond: pace, before: warm + alone })
  progress(`registered ${pace} a second`)
  const one = row("control.register-to-visible-alone", "ms", calm.took)
  const control = { name: one.name, p50: one.p50 }
  return [one, row(`control.register-to-visible-${pace}-per-second`, "ms", loaded.took, control)]
}

/** Fills the table from both writers as fast as possible. */
const fill = async ({ first, master, replica, replicas, second }: Cast, before: number) => {
  const { heapBytes } = await replica.ask("State", { _tag: "State", collect: true })
  const each = (table - before) / 2
  const [{ seconds }] = await Promise.all([
    visible(first, [master, ...replicas], { prefix: "d", count: each, perSecond: 0, before: before + each }),
    second.ask("Registered", { _tag: "Register", prefix: "e", count: each, perSecond: 0 })
  ])
  const grown = async () => (await replica.ask("State", { _tag: "State", collect: true })).heapBytes - heapBytes
  return { each, rate: 2 * each / seconds, grown }
}

/** `part` selects `visibility`, `look-ups` or `snapshots`. The registrations that it depends on always run. */
export const run = async (
  progress: (line: string) => void,
  { part, runs = snapshots }: { readonly runs?: number; readonly part?: string }
): Promise<ReadonlyArray<Row>> => {
  const peers = new Peers()
  const rows: Array<Row> = []
  const wants = (name: string) => part === undefined || part === name
  try {
    const cast = await casting(peers)
    progress(`${cast.replicas.length} replicas`)
    await visible(cast.first, cast.replicas, { prefix: "a", count: warm, perSecond: pace, before: 0 }) // JIT warm-up
    if (wants("visibility")) rows.push(...await visibility(cast, progress))
    const { each, grown, rate } = await fill(cast, wants("visibility") ? warm + alone + paced : warm)
    progress(`registered ${rate.toFixed(0)} a second`)
    await peers.settled()
    rows.push(row("control.registrations", "1/s", [rate]))
    rows.push(row("control.table-of-100000-heap", "MB", [await grown() / 1e6]))
    if (wants("look-ups")) rows.push(...await lookingUp(cast, each))
    if (!wants("snapshots")) return rows
    const { own, stood, took } = await takeOver(peers, runs, progress)
    return [
      ...rows,
      row("control.snapshot-of-100000", "ms", took),
      row("control.snapshot-stall-of-master", "ms", stood),
      row("control.snapshot-stall-of-master-by-itself", "ms", own)
    ]
  } finally {
    peers.end()
  }
}
