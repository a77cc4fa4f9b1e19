/** A large cluster of the lifecycle test's simulated machines. Machines are numbered from 1. */
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import { SimNet } from "../../../src/testing/SimNet.ts"
import { World } from "../../../src/testing/World.ts"
import { keyOf } from "../lifecycle/Client.ts"
import { Defects } from "../lifecycle/Defects.ts"
import { type Image, initialVersion, type Request, type Response, type Run } from "../lifecycle/Driver.ts"
import { sourceOf } from "../lifecycle/SimDriver.ts"
import { addressesOf, type Environment, SimMachine } from "../lifecycle/SimMachine.ts"

export type Role = "master" | "replica" | "worker"

const timeoutMs = 120_000
const maxLines = 2000

export class Fleet {
  readonly world: World
  readonly net: SimNet
  readonly machines = new Map<number, SimMachine>()
  /** The releases that nodes can upgrade to. */
  readonly releases: Array<string> = []
  /** The latest log lines, apart from those that every node writes about every other. */
  readonly log: Array<string> = []
  readonly notifications: Array<string> = []
  readonly brokenVersions = new Set<string>()
  readonly defects = new Defects()
  readonly shortOfCpu = new Set<number>()
  readonly firewalled = new Set<string>()
  /** Why the release source cannot be read. */
  sourceError: string | undefined
  /** The cluster key that signs requests. */
  key = keyOf(0)
  isFull: (machine: number) => boolean = () => false
  /** How long a new machine may take to become ready. It first writes each function's record to its slow disk. */
  joinTimeoutMs = timeoutMs
  readonly #environment: Environment
  /** What each node last logged about itself. */
  readonly #standings = new Map<number, { role: Role; epoch: number; master: string }>()

  constructor(seed = 1) {
    this.world = new World({ seed })
    this.net = new SimNet(this.world, { latency: [0.2, 3] })
    this.#environment = {
      net: this.net,
      infrastructure: "in-place",
      source: sourceOf(this.releases, () => this.sourceError),
      brokenVersions: this.brokenVersions,
      firewalled: this.firewalled,
      defects: this.defects,
      connect: undefined,
      authority: undefined,
      servers: new Map(),
      clockOffset: 0,
      log: { push: (line) => this.#record(line) },
      runs: [],
      webhook: this.notifications
    }
  }

  #record(line: string): void {
    const [, machine, isRole, fields] =
      /^\S+ n(\d+) Info (?:(role changed)|became master|accepted a new master or epoch) (.*)/.exec(line) ?? []
    if (fields !== undefined) {
      const { epoch, master, role } = JSON.parse(fields)
      const before = this.#standings.get(Number(machine)) ?? { role: "worker", epoch: 0, master: "" }
      this.#standings.set(Number(machine), isRole === undefined ? { ...before, epoch, master } : { ...before, role })
    }
    if (/ Info (peer|member) /.test(line)) return
    if (this.log.push(line) > 2 * maxLines) this.log.splice(0, maxLines)
  }

  get running(): ReadonlyArray<number> {
    return [...this.machines].filter(([, machine]) => machine.isRunning).map(([number]) => number)
  }

  /** The job attempts so far. */
  get runs(): ReadonlyArray<Run> {
    return this.#environment.runs
  }

  /** The number of job attempts so far. */
  get jobRuns(): number {
    return this.#environment.runs.length
  }

  withRole(role: Role): ReadonlyArray<number> {
    return this.running.filter((machine) => (this.#standings.get(machine)?.role ?? "worker") === role)
  }

  /** The highest epoch that a running node has accepted. */
  get epoch(): number {
    return Math.max(...this.running.map((machine) => this.#standings.get(machine)?.epoch ?? 0))
  }

  /** Whether all running nodes follow the same running master. */
  get hasOneMaster(): boolean {
    const masters = this.withRole("master")
    return masters.length === 1 && this.running.every((each) => this.#standings.get(each)?.master === `n${masters[0]}`)
  }

  /** Starts `count` machines at once, and waits until they are ready. */
  join(count: number): ReadonlyArray<number> {
    const seeds = this.running.slice(0, 3)
    const added = Array.from({ length: count }, () => {
      const number = this.machines.size + 1
      const startOn = (node: string, name: string, version: string) =>
        void this.send(Number(node.slice(1)), `/start/${name}/${version}`)
      const image = {
        version: initialVersion,
        key: this.key.text,
        placement: { isFull: () => this.isFull(number), isShortOfCpu: () => this.shortOfCpu.has(number), startOn }
      }
      const machine = new SimMachine(number, image, this.#environment)
      this.machines.set(number, machine)
      machine.start(seeds)
      return number
    })
    const isReady = (machine: number): boolean => this.request(machine, "/readyz").status === 200
    this.everywhere("become ready", isReady, added, this.joinTimeoutMs)
    return added
  }

  /** Starts a machine that is not one of `machines`. */
  startStray(number: number, image: Partial<Image>): SimMachine {
    const machine = new SimMachine(number, { version: initialVersion, key: this.key.text, ...image }, this.#environment)
    machine.start(this.running.slice(0, 3))
    return machine
  }

  /** Adds machines, up to fifty at a time. */
  growTo(size: number): void {
    while (this.running.length < size) {
      const { length } = this.running
      this.join(Math.min(size - length, Math.max(1, length), 50))
    }
  }

  crash(machines: ReadonlyArray<number>): void {
    for (const machine of machines) this.machines.get(machine)?.crash()
  }

  /** Cuts the links between two groups, in both directions. */
  separate(some: ReadonlyArray<number>, others: ReadonlyArray<number>): void {
    this.net.partition(some.map((machine) => addressesOf(machine)[0]), others.map((machine) => addressesOf(machine)[0]))
  }

  send(machine: number, path: string, body?: object, verb?: Request["method"]): Fiber.Fiber<Response> | undefined {
    const method = verb ?? (body === undefined ? "GET" : "POST")
    return this.machines.get(machine)?.request({
      method,
      path,
      body: body && JSON.stringify(body),
      token: this.key.token
    })
  }

  request(machine: number, path: string, body?: object, method?: Request["method"]): Response {
    return this.#await(this.send(machine, path, body, method))
  }

  /** Sends a request to each machine at once. One after another, a thousand would take minutes of virtual time. */
  requestAll(machines: ReadonlyArray<number>, path: string): ReadonlyArray<Response> {
    return machines.map((machine) => this.send(machine, path)).map((fiber) => this.#await(fiber))
  }

  #await(fiber: Fiber.Fiber<Response> | undefined): Response {
    const exit = fiber && this.world.join(fiber)
    if (exit === undefined) return { status: 0, body: "no response" }
    return Exit.isSuccess(exit) ? exit.value : { status: 500, body: String(exit.cause) }
  }

  /** Returns the job's ID. */
  enqueue(machine: number, name: string, delay: `${number}s`): string {
    const request = { method: "POST", path: `/async-function/${name}`, token: this.key.token, delay } as const
    const { body, status } = this.#await(this.machines.get(machine)?.request(request))
    if (status !== 202) throw this.#failure(`a job for n${machine} returned ${status} ${body}`)
    return JSON.parse(body).callId
  }

  /** The number of functions that a machine's gateway knows. */
  functionCount(machine: number): number {
    return Number(this.request(machine, "/function-count").body)
  }

  /** Deploys a function that responds with `text`. */
  tryDeploy(machine: number, service: string, text: string, fields: object = {}): Response {
    const bundle = btoa(`export default () => new Response("${text}")`)
    return this.request(machine, "/system/functions", { service, bundle, replace: true, ...fields })
  }

  /** Returns the node that ran the startup check. */
  deploy(machine: number, service: string, text: string, fields?: object): string {
    const { body, status } = this.tryDeploy(machine, service, text, fields)
    if (status !== 200) throw this.#failure(`a deploy through n${machine} returned ${status} ${body}`)
    return JSON.parse(body).started.node
  }

  /** Waits until a condition holds. Returns how long that took, in virtual milliseconds. */
  until(what: string, isDone: () => boolean, withinMs = timeoutMs): number {
    const began = this.world.now
    for (let delay = 5; !isDone(); delay = Math.min(1.2 * delay, 500)) {
      if (this.world.now - began > withinMs) throw this.#failure(`the cluster did not ${what} in ${withinMs / 1000} s`)
      this.world.runFor(delay)
    }
    return this.world.now - began
  }

  /** Waits until a condition has held on each machine. */
  everywhere(what: string, isDone: (machine: number) => boolean, machines = this.running, withinMs?: number): number {
    let left = machines
    return this.until(what, () => (left = left.filter((machine) => !isDone(machine))).length === 0, withinMs)
  }

  close(): void {
    this.crash(this.running)
  }

  #failure(message: string): Error {
    return new Error(`${message} (seed ${this.world.seed}). The last log lines:\n${this.log.slice(-40).join("\n")}`)
  }
}
