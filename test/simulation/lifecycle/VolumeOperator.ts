/** Operates a volume while its app writes, and checks invariants V1 and V2: whichever node serves the app has every
 * acknowledged row, a restore brings back the last snapshot, and data that the cluster stops using is reported. */
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import type * as VolumeSchemas from "../../../src/platform/api/VolumeSchemas.ts"
import * as Checks from "./Checks.ts"
import { type Client, Violation } from "./Client.ts"
import { Dice } from "./Dice.ts"
import type { Response, VolumeDisks } from "./Driver.ts"
import type { Scenario, Step } from "./Scenario.ts"

const actions = [
  "deploy",
  "snapshot",
  "move",
  "crash-source",
  "crash-target",
  "destroy",
  "restore-elsewhere",
  "stale-disk",
  "full-disk",
  "drain",
  "split"
] as const

export interface VolumeStep {
  readonly op: "volume"
  readonly action: typeof actions[number]
  /** Selects the other machine. */
  readonly via: number
  /** How long a move runs before a crash. */
  readonly afterMs: number
}

export const generate = (seed: number): Scenario => {
  const dice = new Dice(seed)
  const volume = (action: VolumeStep["action"] = dice.pick([...actions])): Step => ({
    op: "volume",
    action,
    via: dice.between(0, 9),
    afterMs: dice.between(0, 60) ** 2 / 4
  })
  const routine = (): Step =>
    dice.pick<Step>([
      { op: "reboot", first: dice.between(0, 4), count: dice.between(1, 5), crash: dice.pick([true, false]) },
      { op: "upgrade" },
      { op: "rotate-key" }
    ])
  const steps = dice.repeat(8, 8, () => [volume(), ...dice.repeat(0, 1, routine)]).flat()
  const infrastructure = dice.pick(["processes", "in-place"] as const)
  return { seed, size: dice.between(3, 5), infrastructure, steps: [volume("deploy"), ...steps] }
}

interface Controls {
  readonly client: Client
  readonly cluster: Checks.Side
  readonly disks: VolumeDisks
  readonly start: (machines: ReadonlyArray<number>) => Promise<void>
  readonly powerOff: (machines: ReadonlyArray<number>, crash: boolean) => Promise<void>
  readonly replaceDisks: (machines: ReadonlyArray<number>, crash: boolean) => Promise<void>
}

const name = "ledger"
const route = `/system/volumes/${name}`

export class VolumeOperator {
  readonly #controls: Controls
  readonly #client: Client
  /** The acknowledged rows. Undefined until the first deploy. */
  #rows: string | undefined
  #serial = 0

  constructor(controls: Controls) {
    this.#controls = controls
    this.#client = controls.client
  }

  /** Checks that exactly one machine serves the app, and writes a row through it. Returns that machine. */
  async check(): Promise<number> {
    let serving: ReadonlyArray<number> = []
    await this.#client.eventually("progress", this.#rows === undefined ? [] : [name], async () => {
      serving = await this.#write()
      return serving.length === 0 ? "no node serves the volume" : undefined
    })
    return serving[0] ?? 0
  }

  async perform({ action, afterMs, via }: VolumeStep): Promise<void> {
    const { cluster, disks, powerOff, replaceDisks, start } = this.#controls
    if (action === "deploy" || this.#rows === undefined) {
      await this.#deploy(cluster.machines[via % cluster.machines.length] ?? 0, name)
      return void (this.#rows ??= "")
    }
    const owner = await this.check()
    const others = cluster.machines.filter((machine) => machine !== owner)
    const other = others[via % others.length]
    if (other === undefined) return
    switch (action) {
      case "snapshot":
        return void await this.#snapshot(other)
      case "move":
      case "crash-source":
      case "crash-target":
        return this.#move(
          owner,
          other,
          action === "move" ? undefined : { afterMs, isSource: action === "crash-source" }
        )
      case "destroy":
        return this.#restoreAfter(other, () => replaceDisks([owner], true))
      case "restore-elsewhere":
        await this.#restoreAfter(other, () => this.#without(owner, () => powerOff([owner], true)))
        cluster.machines = [...cluster.machines, owner]
        await start([owner])
        return this.#awaitReport(other, `n${owner}`, name)
      case "stale-disk": {
        const revert = disks.copy(owner)
        await this.check()
        return this.#restoreAfter(other, () => powerOff([owner], true).then(revert).then(() => start([owner])))
      }
      case "full-disk":
        return this.#fillDisk(owner, other)
      case "drain":
        // One machine after another leaves and returns with an empty disk, until only the handover kept the snapshot.
        return this.#restoreAfter(other, async () => {
          await replaceDisks(others, false)
          await replaceDisks([owner], false)
        }, true)
      case "split":
        return this.#split(other)
    }
  }

  #call(machine: number, app: string, body: string): Promise<Response> {
    return this.#client.driver.request(machine, { method: "POST", path: `/volume/${app}`, token: "", body })
  }

  /** Offers a row to every machine, and returns the ones that accepted theirs. */
  async #write(): Promise<ReadonlyArray<number>> {
    const serving: Array<number> = []
    for (const machine of this.#controls.cluster.machines) {
      const row = `${++this.#serial},`
      const { body, status } = await this.#call(machine, name, row)
      if (status !== 200) continue
      if (body !== this.#rows + row) {
        throw new Violation("safety", `n${machine} has the rows [${body}], expected [${this.#rows}${row}]`)
      }
      this.#rows = body
      serving.push(machine)
    }
    return serving
  }

  #deploy(machine: number, service: string): Promise<unknown> {
    const bundle = btoa(JSON.stringify({ serial: ++this.#serial }))
    const options = { runtime: "process", volumes: ["data"] }
    return this.#client.send(machine, "POST", "/system/functions", { service, bundle, options })
  }

  /** Returns the rows that the snapshot has. */
  async #snapshot(machine: number): Promise<string | undefined> {
    const { warnings } = await this.#client.send<VolumeSchemas.Changed>(machine, "POST", `${route}/snapshot`, {})
    if (warnings.length > 0) throw new Violation("replicated", `the snapshot has warnings: ${warnings.join("; ")}`)
    return this.#rows
  }

  async #without(machine: number, stop: () => Promise<void>): Promise<void> {
    const { cluster } = this.#controls
    await stop()
    cluster.machines = cluster.machines.filter((each) => each !== machine)
    await Checks.membership(this.#client, cluster)
  }

  /** Takes a snapshot, loses the volume, checks that nothing serves the app, and restores the snapshot. A clean stop
   * takes another snapshot, so it loses nothing. */
  async #restoreAfter(contact: number, lose: () => Promise<void>, isClean = false): Promise<void> {
    const saved = await this.#snapshot(contact)
    await this.check()
    await lose()
    await Checks.membership(this.#client, this.#controls.cluster)
    await this.#write()
    await this.#client.send(contact, "POST", `${route}/restore`, {})
    if (!isClean) this.#rows = saved
    await this.check()
  }

  async #move(owner: number, to: number, crash?: { readonly afterMs: number; readonly isSource: boolean }) {
    const { driver, key: { token } } = this.#client
    const request = { method: "POST", path: `${route}/move`, token, body: JSON.stringify({ node: `n${to}` }) } as const
    await driver.request(to, { ...request, isDetached: true })
    // A write blocks until the move ends if it arrives too late, so a move that is to be interrupted gets none.
    if (crash === undefined) {
      const isMoved = async () => (await this.#write()).includes(to) ? undefined : `the volume is not on n${to}`
      return this.#client.eventually("progress", [to], isMoved)
    }
    await driver.sleep(crash.afterMs)
    await this.#controls.powerOff([crash.isSource ? owner : to], true)
    await this.#write()
    await this.#controls.start([crash.isSource ? owner : to])
  }

  async #fillDisk(owner: number, contact: number): Promise<void> {
    this.#controls.disks.setFull(owner, true)
    const { body, status } = await this.#client.request(contact, `${route}/snapshot`, "POST", {})
    this.#controls.disks.setFull(owner, false)
    if (status === 200 || !body.includes("no space left")) {
      throw new Violation("honesty", `a snapshot on a full disk returned ${status} ${body}`)
    }
  }

  #awaitReport(contact: number, node: string, app: string): Promise<void> {
    return this.#client.eventually("honesty", [contact], async (machine) => {
      const { findings = [] } = await this.#client.read<Schemas.Checkup>(machine, "/system/doctor") ?? {}
      const isReported = findings.some(({ text }) => text.includes(node) && text.includes(`of ${app} was set aside`))
      return isReported ? undefined : `doctor does not report the copy of ${app} that was set aside`
    })
  }

  /** Deploys a new app on both sides of a partition. Afterward, the first volume is in use and the other is reported. */
  async #split(isolated: number): Promise<void> {
    const { cluster } = this.#controls
    const [app, rest] = [`twin${++this.#serial}`, cluster.machines.filter((machine) => machine !== isolated)]
    const readAll = async (machines: ReadonlyArray<number>, row: string): Promise<string> => {
      const responses = await Promise.all(machines.map((machine) => this.#call(machine, app, row)))
      return responses.filter(({ status }) => status === 200).map(({ body }) => body).join()
    }
    this.#client.driver.isolate([isolated])
    for (const [machines, row] of [[rest, "first"], [[isolated], "second"]] as const) {
      await Checks.membership(this.#client, { ...cluster, machines })
      await this.#deploy(machines[0] ?? 0, app)
      await this.#client.eventually("progress", [row], async () => await readAll(machines, row) ? undefined : "no node")
    }
    this.#client.driver.isolate([])
    await this.#awaitReport(isolated, `n${isolated}`, app)
    const rows = await readAll(cluster.machines, "")
    if (rows !== "first") throw new Violation("safety", `after the partition, ${app} has the rows [${rows}]`)
    await this.#client.send(isolated, "DELETE", "/system/functions", { functionName: app })
  }
}
