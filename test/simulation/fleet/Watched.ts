/** A simulated cluster with a webhook, and the faults that its checks should find. */
import { assert } from "@effect/vitest"
import type * as Schemas from "../../../src/platform/api/Schemas.ts"
import { Fleet } from "./Fleet.ts"

export class Watched extends Fleet implements Disposable {
  #turn = 0

  constructor(size: number, functions: ReadonlyArray<string> = []) {
    super()
    this.growTo(size)
    for (const name of functions) this.deploy(1, name, name)
    this.command("/system/alerts", { webhook: "https://hooks.example.org/secret", format: "text" }, "PUT")
    this.world.runFor(20_000)
  }

  command(path: string, body: object, method: "POST" | "PUT" | "DELETE" = "POST") {
    const response = this.request(this.running[0] ?? 0, path, body, method)
    assert.isBelow(response.status, 300, response.body)
    return JSON.parse(response.body)
  }

  machine(number: number) {
    return this.machines.get(number) ?? assert.fail(`no machine ${number}`)
  }

  /** Makes the calls, such as `shop/ok` or `a,b/500/2000`, through the nodes in turn. */
  traffic(seconds: number, everySeconds: number, ...calls: ReadonlyArray<string>): void {
    for (let at = 0; at < seconds; at += everySeconds) {
      const { running } = this
      for (const call of calls) this.request(running[this.#turn % running.length] ?? 0, `/count/${call}`)
      this.#turn++
      this.world.runFor(everySeconds * 1000)
    }
  }

  restart(number: number): void {
    this.machine(number).stop()
    this.until("stop a node", () => !this.machine(number).isRunning)
    this.start(number)
  }

  start(number: number): void {
    this.machine(number).start(this.running.slice(0, 3))
    this.until("start a node", () => this.request(number, "/readyz").status === 200)
  }

  ranking(machine: number): Schemas.Ranking {
    return JSON.parse(this.request(machine, "/system/activity").body)
  }

  /** Lists the findings of `shoal doctor` that have a remedy. */
  doctor(machine = this.running[0] ?? 0): string {
    const { findings }: Schemas.Checkup = JSON.parse(this.request(machine, "/system/doctor").body)
    return findings.filter(({ remedy }) => remedy !== null)
      .map(({ check, isWell, text }) => `${isWell ? "warn" : "failed"} ${check}: ${text}`).join("\n")
  }

  /** Takes the lines that have announced a problem or a recovery. */
  take(): ReadonlyArray<string> {
    return this.notifications.splice(0).flatMap((text) => text.split("\n").filter((line) => /^[A-Z]{6,} /.test(line)))
  }

  [Symbol.dispose](): void {
    this.close()
  }
}
