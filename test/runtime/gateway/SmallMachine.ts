/** Gives a simulated node a machine with little memory: instances grow as they start, the production `MemoryBudget`
 * decides what runs, and a kernel kills the largest instance when memory runs out. */
import assert from "node:assert"
import * as Executor from "../../../src/contract/protocol/Executor.ts"
import * as Clock from "../../../src/os/Clock.ts"
import { MemoryBudget } from "../../../src/runtime/executor/pool/MemoryBudget.ts"
import type * as Fakes from "./Fakes.ts"

export interface App {
  readonly mb: number
  readonly bootMs: number
  /** Growth after it is ready. */
  readonly mbPerSecond?: number
}

export interface Options {
  readonly totalMb: number
  readonly apps: Readonly<Record<string, App>>
  /** The memory that each node on the machine uses, if it has several. */
  readonly users?: Set<() => number>
}

const nodeMb = 120
const tickMs = 100

export const install = (
  executor: Fakes.FakeExecutor,
  clock: Clock.Clock,
  { apps, totalMb, users = new Set() }: Options
) => {
  const running = new Set<ReturnType<typeof spawn>>()
  const usedMb = () => running.values().reduce((used, { size }) => used + size(), nodeMb)
  const exit = () => {
    users.delete(usedMb)
    stopTicking()
    for (const each of running) each.end({ kind: "stopped", message: "the node has exited" })
  }
  const machine = { kernelKills: [] as Array<string>, aborted: [] as Array<string>, exit }
  const availableMb = () => users.values().reduce((left, used) => left - used(), totalMb)
  users.add(usedMb)
  const read = () => ({ totalMb, availableMb: availableMb() })
  const memory = new MemoryBudget(clock, read, () => machine.kernelKills.length)

  const spawn = (name: string) => {
    const { bootMs, mb, mbPerSecond = 0 } = apps[name] ?? assert.fail(name)
    const [began, exit] = [clock.now(), Promise.withResolvers<Executor.ExitReason>()]
    const age = () => clock.now() - began
    const self = {
      name,
      bootMs,
      size: () => Math.ceil(mb * Math.min(1, age() / bootMs) + mbPerSecond * Math.max(0, age() - bootMs) / 1000),
      memoryMb: 0,
      reason: undefined as Executor.ExitReason | undefined,
      exited: exit.promise,
      end: (reason: Executor.ExitReason) => {
        running.delete(self)
        exit.resolve(self.reason ??= reason)
      },
      abort: (reason: Executor.ExitReason) => {
        machine.aborted.push(name)
        self.end(reason)
      }
    }
    return self
  }

  const stopTicking = Clock.repeat(clock, tickMs, () => {
    for (const each of running) each.memoryMb = each.size()
    if (availableMb() >= 0) return
    const [largest] = [...running].sort((a, b) => b.size() - a.size())
    if (largest === undefined) return
    machine.kernelKills.push(largest.name)
    largest.end({ kind: "out-of-memory", message: "the kernel killed it", lacksRoom: true })
  })

  const boot = executor.start.bind(executor)
  const start = (spec: Executor.StartSpec) =>
    memory.admit(spec, async (track) => {
      const process = spawn(spec.name)
      running.add(process)
      track(process)
      spec.signal?.addEventListener("abort", () => process.end({ kind: "stopped", message: "canceled" }))
      const early = await Promise.race([process.exited, Clock.sleep(clock, process.bootMs)])
      if (early !== undefined) throw new Executor.StartError({ reason: early.kind, message: early.message })
      const instance = await boot(spec).catch((error) => {
        process.end({ kind: "crashed", message: error.message })
        throw error
      }) as Fakes.FakeInstance
      void instance.exited.then(process.end)
      void process.exited.then((reason) => instance.end(reason))
      return Object.assign(Object.defineProperty(instance, "memoryMb", { get: () => process.memoryMb }), { backlog: 0 })
    })
  Object.assign(executor, { memory, start })
  return machine
}
