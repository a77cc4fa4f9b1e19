/** Performs a scenario as an operator would, and checks the cluster against the model after every step. */
import { hash } from "node:crypto"
import { inspect } from "node:util"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import * as Checks from "./Checks.ts"
import { Client, keyOf, Violation } from "./Client.ts"
import { type Driver, initialVersion } from "./Driver.ts"
import { FaultOperator } from "./FaultOperator.ts"
import type { Change, Feature } from "./Feature.ts"
import * as Features from "./Features.ts"
import * as Model from "./Model.ts"
import * as Scenario from "./Scenario.ts"
import { VolumeOperator } from "./VolumeOperator.ts"

export interface Failure {
  readonly violation: Violation
  /** The number of steps that were started. */
  readonly steps: number
  readonly logs: string
}

/** Promotes itself after a few calls, and never without them. */
const rolloutPlan: Schemas.Steps = { shares: [50], holdMs: 0, calls: 3 }

/** Three crashes in quicker succession are a crash loop, which rightly rolls back an upgrade. */
const crashLoopWindowMs = 35_000

const machineAt = ({ machines }: Checks.Side, index: number): number => machines[index % machines.length] ?? 0

class Operator {
  readonly #driver: Driver
  readonly #client: Client
  readonly #cluster: Checks.Side = { machines: [], functions: new Map(), log: [] }
  readonly #faults: FaultOperator | undefined
  readonly #volumes: VolumeOperator | undefined
  #machinesAdded = 0
  #crashes = 0
  #writes = 0
  #releases = 0
  #version = initialVersion
  /** The version that aborting the last upgrade returns to. */
  #abortTarget: string | undefined

  constructor(driver: Driver) {
    this.#driver = driver
    this.#client = new Client(driver)
    this.#volumes = driver.volumes && new VolumeOperator({
      client: this.#client,
      cluster: this.#cluster,
      disks: driver.volumes,
      start: (machines) => this.#start(machines),
      powerOff: (machines, crash) => this.#powerOff(machines, crash),
      replaceDisks: (machines, crash) => this.#replaceDisks(machines, crash)
    })
    this.#faults = driver.hardware && new FaultOperator({
      client: this.#client,
      cluster: this.#cluster,
      start: (machines) => this.#start(machines),
      powerOff: (machines, crash) => this.#powerOff(machines, crash),
      write: (write) => this.#write(this.#cluster, write),
      rotateKey: (force) => this.#rotateKey(force),
      beginUpgrade: () => this.#beginUpgrade(false),
      awaitUpgrade: () =>
        Checks.release(this.#client, this.#cluster, { version: this.#version, attempted: this.#version })
    }, driver.hardware)
  }

  async perform(step: Scenario.Step): Promise<void> {
    await this.#dispatch(step)
    await Checks.release(this.#client, this.#cluster, { version: this.#version })
    await Checks.membership(this.#client, this.#cluster)
    await Checks.converged(this.#client, this.#cluster)
    await Checks.replicated(this.#client, this.#cluster)
    await Checks.features(this.#client, this.#cluster, false)
    await this.#volumes?.check()
  }

  async setUp(feature: Feature): Promise<void> {
    const target = { client: this.#client, machine: machineAt(this.#cluster, 0) }
    const change = await feature.setUp?.(target, async (name, fields) => {
      const response = `${name}-v0`
      const code = `export default ({ url }) => new Response(url.endsWith('/env') ? process.env.VALUE : "${response}")`
      const version = await this.#deploy(target.machine, { service: name, ...fields }, { code, response })
      this.#cluster.functions.set(name, Model.deploy(Model.empty, version, ++this.#writes))
    })
    if (change !== undefined) this.#record(this.#cluster, feature, change)
  }

  async #dispatch(step: Scenario.Step): Promise<void> {
    const { machines } = this.#cluster
    switch (step.op) {
      case "fault":
        return this.#faults?.perform(step)
      case "volume":
        return this.#volumes?.perform(step)
      case "condition":
        throw new Error("conditions cannot be mixed with other steps")
      case "join":
        return this.#join(Math.min(step.count, Scenario.maxMachines - machines.length))
      case "leave":
        return this.#leave(this.#select(step, machines.length - 1))
      case "migrate":
        await this.#join(step.count)
        return this.#leave(machines)
      case "reboot":
        await this.#powerOff(this.#select(step, machines.length), step.crash)
        return this.#start(this.#select(step, machines.length))
      case "replace-disk":
        return this.#replaceDisks(this.#select(step, machines.length > 1 ? machines.length : 0), step.crash)
      case "partition":
        return this.#partition(this.#select(step, machines.length - 1), step.writes)
      case "outage":
        return this.#outage(this.#select(step, machines.length - 1), step)
      case "interrupted-upgrade":
        await this.#beginUpgrade(false)
        await this.#driver.sleep(step.afterMs)
        await this.#awaitReady([machineAt(this.#cluster, this.#releases)])
        return this.#concludeUpgrade("abort")
      case "rotate-key":
        return this.#rotateKey(false)
      case "upgrade":
      case "broken-upgrade":
        return this.#upgrade(step.op === "broken-upgrade")
      case "abort-upgrade":
        return this.#concludeUpgrade("abort")
      case "finalize":
        return this.#concludeUpgrade("finalize")
      case "call":
        return Checks.callable(this.#client, this.#cluster)
      default:
        return this.#write(this.#cluster, step)
    }
  }

  #select({ count, first }: Scenario.Selection, max: number): ReadonlyArray<number> {
    return Array.from({ length: Math.min(count, max) }, (_, i) => machineAt(this.#cluster, first + i))
  }

  #provision(machine: number): Promise<void> {
    // The initial version is not in the release source, so a machine that never had it cannot return to it.
    if (this.#abortTarget === initialVersion) this.#abortTarget = undefined
    return this.#driver.provision(machine, { version: this.#version, key: this.#client.key.text })
  }

  #start(machines: ReadonlyArray<number>): Promise<void> {
    for (const machine of machines) {
      this.#driver.start(machine, this.#cluster.machines.filter((peer) => peer !== machine))
    }
    return this.#awaitReady(machines)
  }

  #awaitReady(machines: ReadonlyArray<number>): Promise<void> {
    return this.#client.eventually("available", machines, async (machine) => {
      const { body, status } = await this.#client.request(machine, "/readyz")
      return status === 200 ? undefined : `n${machine} is not ready: ${status} ${body}`
    })
  }

  #stop(machines: ReadonlyArray<number>, crash: boolean): Promise<void> {
    for (const machine of machines) this.#driver[crash ? "crash" : "stop"](machine)
    return this.#client.eventually(
      "stops",
      machines,
      (machine) => this.#driver.isRunning(machine) ? `n${machine} is still running` : undefined
    )
  }

  /** Stops machines that will return with their disks. */
  async #powerOff(machines: ReadonlyArray<number>, crash: boolean): Promise<void> {
    if (crash && ++this.#crashes > 2) {
      await this.#driver.sleep(crashLoopWindowMs)
      this.#crashes = 1
    }
    await this.#stop(machines, crash)
  }

  async #replaceDisks(machines: ReadonlyArray<number>, crash: boolean): Promise<void> {
    for (const machine of machines) {
      await this.#stop([machine], crash)
      await this.#provision(machine)
      await this.#start([machine])
    }
    if (!crash) return
    // A name that an upgrade assigned is lost with the disk. That member blocks key rotation until it is forgotten.
    await Checks.membership(this.#client, this.#cluster)
    for (const contact of this.#cluster.machines) {
      const members = await this.#client.read<ReadonlyArray<Schemas.Member>>(contact, "/system/members") ?? []
      for (const { id, status } of members) {
        if (status !== "dead" || !machines.some((machine) => id === `n${machine}.b`)) continue
        await this.#client.request(contact, "/system/forget", "POST", { name: id })
      }
    }
  }

  async #outage(machines: ReadonlyArray<number>, step: Scenario.Step & { readonly op: "outage" }): Promise<void> {
    const all = this.#cluster.machines
    await this.#powerOff(machines, step.crash)
    this.#cluster.machines = all.filter((machine) => !machines.includes(machine))
    await Checks.membership(this.#client, this.#cluster)
    for (const write of step.writes) await this.perform(write)
    if (step.upgrade) await this.perform({ op: "upgrade" })
    this.#cluster.machines = all
    await this.#start(machines)
  }

  async #join(count: number): Promise<void> {
    const added = Array.from({ length: count }, () => ++this.#machinesAdded)
    for (const machine of added) await this.#provision(machine)
    this.#cluster.machines = [...this.#cluster.machines, ...added]
    await this.#start(added)
  }

  #leave(machines: ReadonlyArray<number>): Promise<void> {
    this.#cluster.machines = this.#cluster.machines.filter((machine) => !machines.includes(machine))
    return this.#stop(machines, false)
  }

  async #partition(machines: ReadonlyArray<number>, writes: ReadonlyArray<Scenario.AnyWrite>): Promise<void> {
    if (machines.length === 0) return
    const { functions, log, machines: all } = this.#cluster
    const isolated = { machines, log, functions: new Map(functions) }
    const rest = { machines: all.filter((machine) => !machines.includes(machine)), log, functions: new Map(functions) }
    this.#driver.isolate(machines)
    for (const side of [isolated, rest]) await Checks.membership(this.#client, side)
    for (const write of writes) {
      const side = write.via % 2 === 0 ? isolated : rest
      if (write.op !== "change" && !await this.#hasCodeFor(side, write)) continue
      await this.#write(side, { ...write, via: Math.floor(write.via / 2) })
      await Checks.converged(this.#client, side)
      await Checks.features(this.#client, side, true)
    }
    this.#driver.isolate([])
    this.#cluster.log = Features.merge(isolated.log, rest.log)
    for (const name of new Set([...isolated.functions.keys(), ...rest.functions.keys()])) {
      functions.set(
        name,
        Model.merge(isolated.functions.get(name) ?? Model.empty, rest.functions.get(name) ?? Model.empty)
      )
    }
  }

  /** With more than three machines, all copies of a version can be on the other side of a partition. */
  async #hasCodeFor({ functions, machines }: Checks.Side, { name, op }: Scenario.Write): Promise<boolean> {
    if (op !== "promote" && op !== "rollback") return true
    const versions = Model.retained(functions.get(name) ?? Model.empty)
    return !(await Promise.all(versions.map(({ bundle }) => this.#client.countCopies(machines, bundle)))).includes(0)
  }

  async #write(side: Checks.Side, write: Scenario.AnyWrite): Promise<void> {
    if (write.op === "change") return this.#change(side, write)
    const model = side.functions.get(write.name) ?? Model.empty
    if (!Model.allows(model, write.op)) return
    // "Later" is only meaningful for writes in different milliseconds.
    await this.#driver.sleep(5)
    side.functions.set(write.name, await this.#submit(machineAt(side, write.via), write, model))
  }

  async #change(side: Checks.Side, { choice, feature: name, via }: Scenario.FeatureWrite): Promise<void> {
    const feature = Features.all.find((each) => each.name === name)
    if (feature === undefined) throw new Error(`unknown feature ${name}`)
    await this.#driver.sleep(5)
    const target = { client: this.#client, machine: machineAt(side, via) }
    const state = Features.stateOf(side.log, feature)
    this.#record(side, feature, await feature.write(target, state, { choice, serial: ++this.#writes }))
  }

  #record(side: Checks.Side, feature: Feature, change: Change): void {
    side.log = [...side.log, { time: ++this.#writes, feature, change }]
  }

  async #deploy(
    machine: number,
    fields: object,
    { code, response }: { readonly code: string; readonly response: string }
  ): Promise<Model.Version> {
    const body = { ...fields, bundle: btoa(code) }
    const { version } = await this.#client.send<Schemas.Deployed>(machine, "POST", "/system/functions", body)
    return { id: version, bundle: hash("sha256", code), response }
  }

  async #submit(machine: number, { name, op }: Scenario.Write, model: Model.Model): Promise<Model.Model> {
    const client = this.#client
    const time = ++this.#writes
    const path = `/system/functions/${name}`
    switch (op) {
      case "deploy":
      case "rollout": {
        const response = `${name}-v${time}`
        const code = `export default () => new Response("${response}")`
        const fields = { service: name, rollout: op === "rollout" ? rolloutPlan : undefined }
        const record = op === "deploy" ? Model.deploy : Model.rollout
        return record(model, await this.#deploy(machine, fields, { code, response }), time)
      }
      case "promote":
        await client.eventually("converged", [machine], async () => {
          for (let i = 0; i < 4; i++) await client.request(machine, `/function/${name}`)
          const rollout = await client.read<Schemas.Rollout>(machine, `${path}/rollout`)
          return rollout?.phase === "over" ? undefined : `the rollout is unfinished: ${JSON.stringify(rollout)}`
        })
        return Model.promote(model)
      case "cancel":
        await client.send(machine, "POST", `${path}/rollout`, { action: "abort" })
        return Model.cancel(model)
      case "rollback":
        await client.send(machine, "POST", `${path}/rollback`, {})
        return Model.rollback(model, time)
      case "remove":
        await client.send(machine, "DELETE", "/system/functions", { functionName: name })
        return Model.remove(model)
    }
  }

  async #rotateKey(force: boolean): Promise<void> {
    const client = this.#client
    const old = client.key
    const next = keyOf(old.generation + 1)
    const apply = async (method: "POST" | "DELETE", path: string, body: object) => {
      const machine = machineAt(this.#cluster, old.generation)
      for (const { node, problem } of await client.send<ReadonlyArray<Schemas.Outcome>>(machine, method, path, body)) {
        if (problem !== null) throw new Violation("available", `${method} ${path} failed on ${node}: ${problem}`)
      }
    }
    await apply("POST", "/system/keys", { key: old.wrap(next.secret), wrappedWith: old.id })
    await apply("POST", "/system/keys/use", { id: next.id, force })
    client.key = next
    await apply("DELETE", "/system/keys", { id: old.id, force })
  }

  async #beginUpgrade(isBroken: boolean): Promise<string> {
    const attempted = `1.${++this.#releases}.0`
    await this.#driver.publish(attempted, isBroken)
    await this.#command({ action: "apply", version: attempted })
    this.#abortTarget = isBroken ? undefined : this.#version
    if (!isBroken) this.#version = attempted
    return attempted
  }

  async #upgrade(isBroken: boolean): Promise<void> {
    const attempted = await this.#beginUpgrade(isBroken)
    await Checks.release(this.#client, this.#cluster, { version: this.#version, attempted })
  }

  async #concludeUpgrade(action: "abort" | "finalize"): Promise<void> {
    if (this.#abortTarget === undefined) return
    await this.#command({ action })
    if (action === "abort") this.#version = this.#abortTarget
    this.#abortTarget = undefined
  }

  #command(command: typeof Schemas.ReleaseCommand.Type): Promise<unknown> {
    return this.#client.send(machineAt(this.#cluster, this.#releases), "POST", "/system/release", command)
  }
}

/** Runs a scenario up to its first violation, then closes the driver. */
export const run = async (
  scenario: Scenario.Scenario,
  driver: Driver,
  onStep?: (step: Scenario.Step) => void
): Promise<Failure | undefined> => {
  const operator = new Operator(driver)
  let steps = 0
  try {
    await operator.perform({ op: "join", count: 1 })
    await operator.perform({ op: "join", count: scenario.size - 1 })
    const writes = scenario.steps.flatMap((step): ReadonlyArray<Scenario.Step> =>
      "writes" in step ? step.writes : [step]
    )
    for (const feature of Features.all) {
      if (writes.some((write) => write.op === "change" && write.feature === feature.name)) await operator.setUp(feature)
    }
    for (const step of [...scenario.steps, { op: "call" } as const]) {
      steps++
      onStep?.(step)
      await operator.perform(step)
    }
    return undefined
  } catch (error) {
    const violation = error instanceof Violation ? error : new Violation("defect", inspect(error))
    return { violation, steps, logs: driver.logs() }
  } finally {
    await driver.close()
  }
}
