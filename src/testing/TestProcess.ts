/** A simulated process. Pausing it suspends its fibers and timers. Killing it discards them without running
 * finalizers. */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import type * as Fiber from "effect/Fiber"
import * as Scheduler from "effect/Scheduler"
import type { World } from "./World.ts"

export class TestProcess {
  state: "running" | "paused" | "ended" = "running"
  private held: Array<() => void> = []
  private readonly world: World
  /** Provides the process's clock and scheduler. */
  readonly context: Context.Context<never>
  readonly scheduler: Scheduler.Scheduler

  constructor(world: World) {
    this.world = world
    this.scheduler = new ProcessScheduler(world, this)
    this.context = Context.make(Clock.Clock, world.clock(undefined, this.gate)).pipe(
      Context.add(Scheduler.Scheduler, this.scheduler)
    )
  }

  /** Runs, defers or drops a callback, depending on the process state. */
  readonly gate = (run: () => void): void => {
    if (this.state === "running") run()
    else if (this.state === "paused") this.held.push(run)
  }

  pause(): void {
    if (this.state === "running") this.state = "paused"
  }

  /** Resumes the process and runs its deferred callbacks. */
  resume(): void {
    if (this.state !== "paused") return
    this.state = "running"
    for (const run of this.held.splice(0)) this.world.soon(run)
  }

  end(): void {
    this.state = "ended"
    this.held = []
  }
}

class ProcessScheduler extends Scheduler.MixedScheduler {
  private readonly world: World
  private readonly process: TestProcess

  constructor(world: World, process: TestProcess) {
    super("async", (task) => world.soon(() => process.gate(task)))
    this.world = world
    this.process = process
  }

  /** If code outside the simulation wakes a fiber, the fiber must yield and wait until the world runs again. */
  override shouldYield(fiber: Fiber.Fiber<unknown, unknown>): boolean {
    return !this.world.running || this.process.state !== "running" || super.shouldYield(fiber)
  }
}
