/** Injects each kind of fault, checks the cluster while the fault lasts, and repairs it. */
import type { Job } from "../../../src/platform/api/JobSchemas.ts"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import type { Created } from "../../../src/platform/tokens/TokenSchemas.ts"
import * as Checks from "./Checks.ts"
import { type Client, Violation } from "./Client.ts"
import type { Driver, Hardware } from "./Driver.ts"
import type { Fault } from "./Faults.ts"
import type { AnyWrite } from "./Scenario.ts"
import { beatMs, Workload } from "./Workload.ts"

type Machines = ReadonlyArray<number>

/** The routine operations that faults are built from. */
export interface Routine {
  readonly client: Client
  readonly cluster: Checks.Side
  start(machines: Machines): Promise<void>
  powerOff(machines: Machines, crash: boolean): Promise<void>
  write(write: AnyWrite): Promise<void>
  rotateKey(force: boolean): Promise<void>
  /** Starts an upgrade without waiting for it. */
  beginUpgrade(): Promise<unknown>
  awaitUpgrade(): Promise<void>
}

const hour = 3_600_000
/** Long enough for a node to give up waiting for its peers' catalogs, and for a schedule to fire twice. */
const settleMs = 10_000 + 2 * beatMs
const machineOf = (name: string | null | undefined): number => Number.parseInt(name?.slice(1) ?? "")

/** Nodes that crash still count, so the others lack a majority unless they are more. */
const leavesMinority = ({ crash }: Fault, stopped: Machines, rest: Machines): boolean =>
  crash && stopped.length >= rest.length

export class FaultOperator {
  readonly #routine: Routine
  readonly #client: Client
  readonly #driver: Driver
  readonly #hardware: Hardware
  readonly #workload: Workload
  #serial = 0

  constructor(routine: Routine, hardware: Hardware) {
    this.#routine = routine
    this.#client = routine.client
    this.#driver = routine.client.driver
    this.#hardware = hardware
    this.#workload = new Workload(routine.client, hardware)
  }

  get #all(): Machines {
    return this.#routine.cluster.machines
  }

  get #contact(): number {
    return this.#all[0] ?? 0
  }

  async perform(fault: Fault): Promise<void> {
    if (!this.#hardware.supports(fault)) return
    if (this.#serial++ === 0) await this.#workload.deploy(this.#contact, "task")
    // Simulating months of missed runs, or minutes of real ones, would take most of the test's time.
    await this.#workload.schedule(this.#contact, fault.kind !== "absence" && fault.kind !== "long-job")
    await this.#workload.renew(this.#contact, fault.kind !== "long-job")
    await this.#dispatch(fault, await this.#select(fault))
    await Checks.membership(this.#client, this.#routine.cluster)
    await this.#workload.renew(this.#contact, true)
    await this.#workload.checkProgress(this.#all)
    this.#workload.checkSafety()
  }

  /** Leaves at least one machine unselected, unless there is only one. */
  async #select({ count, first, onMaster }: Fault): Promise<Machines> {
    const all = this.#all
    const status = await this.#client.read<Schemas.Status>(this.#contact, "/system/status")
    const start = onMaster ? Math.max(0, all.indexOf(machineOf(status?.reign?.master))) : first
    return Array.from({ length: Math.min(count, all.length - 1) || 1 }, (_, i) => all[(start + i) % all.length] ?? 0)
  }

  async #dispatch(fault: Fault, machines: Machines): Promise<void> {
    const [machine = 0] = machines
    const rest = this.#all.filter((each) => !machines.includes(each))
    if (fault.kind === "clock-jump") return this.#jumpClock(machine, fault.variant * 60_000)
    if (fault.kind === "poison-job") return this.#poison(machine)
    if (fault.kind === "long-job") return this.#outlastUpgrade(machine)
    if (rest.length === 0) return
    switch (fault.kind) {
      case "missed-rotation":
        return this.#missRotation(machines, rest, fault)
      case "absence":
        return this.#stayAway(machines, rest, fault)
      case "bad-disk":
        return this.#breakDisks(machines, rest, fault)
      case "damage":
        return this.#damage(machine, fault)
      case "one-way-link":
        return this.#cutOneWay(machine, rest[0] ?? 0)
      case "slow-link":
        return this.#slowLinks(machines, fault)
      case "restart-order":
        return this.#restartInOrder(machine, fault)
      case "split-database":
        return this.#splitDatabase(machines, rest, fault)
    }
  }

  /** Runs `body` with only `machines` in the model. */
  async #among(machines: Machines, body: () => Promise<void>): Promise<void> {
    const all = this.#all
    this.#routine.cluster.machines = machines
    await body()
    this.#routine.cluster.machines = all
  }

  async #write({ writes }: Fault): Promise<void> {
    for (const write of writes) await this.#routine.write(write)
  }

  /** Creates an admin token, and returns it with a function that revokes it. */
  async #createToken() {
    const name = `fault${this.#serial}`
    const { token } = await this.#client.send<Created>(this.#contact, "POST", "/system/tokens", {
      name,
      scope: "admin"
    })
    return { token, revoke: (machine: number) => this.#client.send(machine, "DELETE", `/system/tokens/${name}`, {}) }
  }

  async #accepts(machine: number, token: string): Promise<boolean> {
    return (await this.#driver.request(machine, { method: "GET", path: "/system/identity", token })).status === 200
  }

  async #checkRevoked(machines: Machines, token: string): Promise<void> {
    for (const machine of machines) {
      if (await this.#accepts(machine, token)) throw new Violation("safety", `n${machine} accepts a revoked token`)
    }
  }

  async #missRotation(machines: Machines, rest: Machines, fault: Fault): Promise<void> {
    const old = this.#client.key
    const { revoke, token } = await this.#createToken()
    await this.#routine.powerOff(machines, fault.crash)
    await this.#among(rest, async () => {
      await Checks.membership(this.#client, this.#routine.cluster)
      await this.#routine.rotateKey(fault.crash)
      await revoke(this.#contact)
      await this.#write(fault)
    })
    const since = this.#workload.runs.length
    for (const machine of machines) this.#driver.start(machine, this.#all.filter((peer) => peer !== machine))
    await this.#driver.sleep(settleMs)
    for (const revoked of [token, old.token]) await this.#checkRevoked(machines, revoked)
    for (const machine of machines) {
      const isReady = (await this.#client.request(machine, "/readyz")).status === 200
      if (!isReady && !this.#workload.runs.slice(since).some((run) => run.machine === machine)) continue
      throw new Violation("safety", `n${machine} is in service with a removed key`)
    }
    await this.#workload.checkHonesty(machines, new RegExp(`cluster key ${old.id}`))
    await this.#workload.checkProgress(rest, { isMinority: leavesMinority(fault, machines, rest) })
    await this.#routine.powerOff(machines, false)
    for (const machine of machines) this.#hardware.configureKey(machine, this.#client.key.text)
    await this.#routine.start(machines)
    await this.#client.eventually(
      "safety",
      machines,
      async (machine) =>
        await this.#accepts(machine, old.token) || await this.#accepts(machine, token)
          ? `n${machine} accepts a removed key or a revoked token`
          : undefined
    )
  }

  async #stayAway(machines: Machines, rest: Machines, fault: Fault<"absence">): Promise<void> {
    const delaySeconds = 40
    const ids = await this.#workload.enqueue(this.#all, { delaySeconds })
    let due = ids
    const { revoke, token } = await this.#createToken()
    await this.#routine.powerOff(machines, fault.crash)
    await this.#among(rest, async () => {
      await Checks.membership(this.#client, this.#routine.cluster)
      due = await this.#cancelHalf(ids)
      if (!leavesMinority(fault, machines, rest)) await this.#workload.finish(due, delaySeconds)
      await this.#driver.sleep(1000)
      await revoke(this.#contact)
      await this.#write(fault)
    })
    this.#hardware.shiftClocks("all", fault.variant * hour)
    await this.#driver.sleep(65_000) // finished jobs expire once a minute
    const since = this.#workload.runs.length
    await this.#routine.start(machines)
    await this.#checkRevoked(machines, token)
    await this.#workload.finish(due)
    await this.#driver.sleep(settleMs)
    this.#workload.checkSafety(since)
    if (this.#driver.logs().includes("the system clock differs")) {
      throw new Violation("honesty", "a node warned about its clock, although all clocks agree")
    }
  }

  /** Cancels half of the jobs, and returns the others. */
  async #cancelHalf(ids: ReadonlyArray<string>): Promise<ReadonlyArray<string>> {
    const half = Math.floor(ids.length / 2)
    const cancellable: Array<string> = []
    for (const id of ids.slice(0, half)) {
      const job = await this.#client.read<Job>(this.#contact, `/system/jobs/${id}`)
      if (job?.state === "waiting") cancellable.push(id)
    }
    await this.#workload.cancel(this.#contact, cancellable)
    return ids.filter((id) => !cancellable.includes(id))
  }

  async #jumpClock(machine: number, byMs: number): Promise<void> {
    await this.#workload.checkProgress([machine])
    this.#hardware.shiftClocks([machine], byMs)
    await this.#driver.sleep(beatMs + 1000)
    const ids = await this.#workload.enqueue([machine], { delaySeconds: 2 })
    this.#hardware.shiftClocks([machine], -byMs)
    await this.#workload.finish(ids)
  }

  async #breakDisks(machines: Machines, rest: Machines, fault: Fault<"bad-disk">): Promise<void> {
    const { revoke, token } = await this.#createToken()
    const ids = await this.#workload.enqueue(machines, { delaySeconds: 5 })
    for (const machine of machines) this.#hardware.setDisk(machine, fault.variant)
    await revoke(machines[0] ?? 0)
    await this.#checkRevoked(this.#all, token)
    await this.#among(rest, () => this.#write(fault))
    await this.#workload.checkProgress(rest)
    await this.#workload.finish(ids)
    await this.#workload.checkHonesty(rest, new RegExp(`(free on|^) ?n(${machines.join("|")})\\b`))
    for (const machine of machines) this.#hardware.setDisk(machine, "healthy")
  }

  async #damage(machine: number, fault: Fault<"damage">): Promise<void> {
    const { revoke, token } = await this.#createToken()
    const earlier = await this.#workload.enqueue([machine], { delaySeconds: 8 })
    let rollBack: (() => void) | undefined
    if (fault.variant === "rolled-back") {
      await this.#routine.powerOff([machine], true)
      rollBack = this.#hardware.snapshot(machine)
      await this.#routine.start([machine])
      await Checks.membership(this.#client, this.#routine.cluster)
    }
    await this.#workload.finish(await this.#cancelHalf(earlier), 8)
    await this.#driver.sleep(1000)
    await revoke(this.#contact)
    await this.#write(fault)
    const ids = await this.#workload.enqueue([machine], { delaySeconds: 8 })
    await this.#routine.powerOff([machine], true)
    if (fault.variant === "rolled-back") rollBack?.()
    else this.#hardware.damage(machine, fault.variant)
    await this.#routine.start([machine])
    await this.#checkRevoked([machine], token)
    await this.#workload.finish(ids, 8)
  }

  async #cutOneWay(from: number, to: number): Promise<void> {
    const ids = await this.#workload.enqueue([from, to], { delaySeconds: 5 })
    this.#hardware.cut(from, to)
    await this.#driver.sleep(settleMs)
    await this.#workload.checkProgress(this.#all)
    this.#driver.isolate([])
    await this.#workload.finish(ids)
  }

  async #slowLinks(machines: Machines, { variant, writes }: Fault<"slow-link">): Promise<void> {
    const restore = this.#hardware.slowDown?.(variant)
    const ids = await this.#workload.enqueue(this.#all, { delaySeconds: 5 })
    for (const write of writes) {
      await this.#driver.sleep(beatMs)
      this.#driver.isolate(machines)
      await this.#driver.sleep(400)
      this.#driver.isolate([])
      await this.#routine.write(write)
    }
    // Each copy takes 16 seconds, which is longer than any fixed timeout of a deploy.
    const bundle = btoa(`export default () => new Response("${this.#serial}")`.padEnd(800_000))
    await this.#client.send(machines[0] ?? 0, "POST", "/system/functions", { service: "large", bundle })
    await this.#workload.checkProgress(this.#all)
    await this.#workload.finish(ids)
    restore?.()
  }

  async #restartInOrder(first: number, { variant }: Fault<"restart-order">): Promise<void> {
    await this.#workload.checkProgress([first])
    const order = [first, ...this.#all.filter((machine) => machine !== first)]
    const since = this.#workload.runs.length
    for (const machine of order) {
      await this.#routine.powerOff([machine], false)
      await this.#driver.sleep(beatMs + 1000)
    }
    for (const machine of variant === "freshest-first" ? order.toReversed() : order) {
      await this.#routine.start([machine])
      if (variant === "alone" && machine === first) {
        await this.#workload.checkHonesty([first], /former peers/)
        const earlier = new Set(this.#workload.runs.map(({ id }) => id))
        await this.#driver.sleep(5 * 60_000)
        if (this.#workload.runs.some(({ id, name }) => name === "beat" && !earlier.has(id))) {
          throw new Violation("safety", `n${first} ran the schedule, although its former peers may be running it`)
        }
      }
      await this.#driver.sleep(beatMs)
    }
    // Two stale nodes that meet before the last one to stop has returned cannot know what it did.
    if (variant === "freshest-first" || (variant === "stalest-first" && order.length === 2)) {
      this.#workload.checkSafety(since)
    }
  }

  async #poison(machine: number): Promise<void> {
    const attempts = 3
    await this.#workload.deploy(machine, "poison", { jobs: { attempts } })
    const id = await this.#workload.enqueueOne(machine, { name: "poison", durationMs: hour })
    for (let crashes = 0;; crashes++) {
      let job: Job | undefined
      await this.#client.eventually("progress", [id], async () => {
        job = await this.#client.read<Job>(this.#contact, `/system/jobs/${id}`)
        const started = this.#workload.runs.filter((run) => run.id === id).length
        return job?.state === "dead" || (job?.state === "running" && started > crashes)
          ? undefined
          : JSON.stringify(job)
      })
      if (job?.state === "dead") break
      // A node can fail before its peers have learned of an attempt.
      if (crashes >= 2 * attempts) throw new Violation("safety", `a job has crashed its node ${crashes} times`)
      const owner = [machineOf(job?.node)]
      await this.#routine.powerOff(owner, true)
      await this.#routine.start(owner)
    }
    await this.#client.send(this.#contact, "POST", `/system/jobs/${id}/cancel`, {})
  }

  async #outlastUpgrade(machine: number): Promise<void> {
    const durationMs = 340_000
    await this.#workload.finish([await this.#workload.enqueueOne(machine, { durationMs })])
    const since = this.#workload.runs.length
    await this.#routine.beginUpgrade()
    await this.#driver.sleep(durationMs)
    await this.#routine.awaitUpgrade()
    const status = await this.#client.read<Schemas.ReleaseStatus>(machine, "/system/release")
    const failure = status?.release?.steps.find(({ text }) => text.includes("failed"))
    if (failure !== undefined) throw new Violation("upgradable", `a healthy release was blamed: ${failure.text}`)
    this.#workload.checkSafety(since)
  }

  async #splitDatabase(machines: Machines, rest: Machines, { variant }: Fault<"split-database">): Promise<void> {
    if (variant === "no-database") {
      this.#hardware.blockDatabase(machines)
      await this.#workload.checkProgress(rest)
      await this.#workload.checkHonesty(machines, /database|PostgreSQL/)
      return this.#hardware.blockDatabase([])
    }
    this.#driver.isolate(machines)
    await Checks.membership(this.#client, { ...this.#routine.cluster, machines: rest })
    const name = `fresh${this.#serial}`
    await this.#workload.deploy(rest[0] ?? 0, name)
    await this.#workload.finish(await this.#workload.enqueue([...rest, ...rest, ...rest], { name, delaySeconds: 1 }))
    this.#driver.isolate([])
  }
}
