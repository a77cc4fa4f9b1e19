/** A member of a `TestCluster`: a simulated host and the process running on it. */
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import * as Schema from "effect/Schema"
import * as Scope from "effect/Scope"
import { MayHaveRestarted } from "../library/actor/Grace.ts"
import type { Store } from "../library/cluster/Store.ts"
import * as Membership from "../library/membership/Membership.ts"
import type { Transport } from "../library/membership/Transport.ts"
import type { Member } from "../library/swim/Member.ts"
import { SimDisk } from "./SimDisk.ts"
import type { SimNet } from "./SimNet.ts"
import { TestProcess } from "./TestProcess.ts"
import type { TestTime } from "./TestTime.ts"

/** A member did not finish a task within `seconds` of virtual time. It is either waiting on real I/O or needs a higher
 * `limit`. The task is interrupted. If the member was starting, it is also killed. Retrying gives the same result. */
export class MemberStalled extends Schema.TaggedError<MemberStalled>()("MemberStalled", {
  member: Schema.String,
  task: Schema.Literals(["start", "run", "stop"]),
  seconds: Schema.Finite
}) {
  override get message(): string {
    const what = { start: "did not start", run: "did not finish running an effect", stop: "did not stop" }[this.task]
    return `member "${this.member}" ${what} within ${this.seconds} s of virtual time. It may be waiting on real I/O ` +
      "or a Node.js timer, which never completes in a simulation. Use in-memory layers, " +
      "and omit NodeMember and Node because the cluster already provides membership. If the member " +
      "only needs more virtual time, raise `limit`"
  }
}

/** The effect did not run because the member was killed, stopped or paused. Retry after `start` or `resume`. */
export class MemberNotRunning extends Schema.TaggedError<MemberNotRunning>()("MemberNotRunning", {
  member: Schema.String,
  state: Schema.Literals(["paused", "ended"])
}) {
  override get message(): string {
    return this.state === "paused"
      ? `member "${this.member}" is paused: resume it first`
      : `member "${this.member}" is not running: restart it with cluster.start("${this.member}")`
  }
}

/** The services provided to every member's layer. */
export type Services = Membership.Membership | Transport

/** A member's name and IP address. */
export interface Self {
  readonly name: string
  readonly ip: string
}

/** A timeout in virtual time. */
export interface Limit {
  /** Defaults to one minute. */
  readonly limit?: Duration.Input | undefined
}

/** A handle to a simulated member. It remains valid across restarts. */
export interface TestMember<R> extends Self {
  /** Runs an effect on this member, advancing the test clock until it completes. */
  readonly run: <A, E>(
    effect: Effect.Effect<A, E, R | Services>,
    options?: Limit
  ) => Effect.Effect<A, E | MemberStalled | MemberNotRunning>
  /** Forks an effect on this member. It makes progress as the test advances the clock. */
  readonly fork: <A, E>(effect: Effect.Effect<A, E, R | Services>) => Effect.Effect<Fiber.Fiber<A, E>, MemberNotRunning>
  /** This member's view of the cluster, starting with itself. */
  readonly members: Effect.Effect<ReadonlyArray<Member>, MemberNotRunning>
  /** Kills the process like `kill -9`, without running finalizers or notifying peers. */
  readonly kill: Effect.Effect<void>
  /** Kills the process and disconnects its host. Peers receive no errors, so they notice only through timeouts. */
  readonly vanish: Effect.Effect<void>
  /** Shuts down gracefully, as on SIGTERM: releases the layers, then leaves the cluster. */
  readonly stop: Effect.Effect<void, MemberStalled | MemberNotRunning>
  /** Suspends the process like SIGSTOP. Timers and messages are held until `resume`. */
  readonly pause: Effect.Effect<void>
  /** Resumes a paused process, like SIGCONT. */
  readonly resume: Effect.Effect<void>
}

/** The inputs for building a member's layer. */
export interface Start extends Self {
  readonly seeds: ReadonlyArray<Self>
  readonly transport: Layer.Layer<Transport>
  readonly store: Store["Service"]
  /** Whether `stop` was called. At the end of a test, members close without announcing a leave. */
  readonly isStopping: () => boolean
}

/** The environment shared by all members. */
export interface Environment<R, E, Outside> {
  readonly time: TestTime
  readonly net: SimNet
  readonly layer: (start: Start) => Layer.Layer<R | Services, E, Outside>
  /** The test's services, which satisfy the layer's remaining requirements. */
  readonly context: Context.Context<Outside>
}

const defaultLimit = "1 minute"

export class Machine<R, E, Outside> implements TestMember<R> {
  readonly name: string
  readonly ip: string
  private readonly stage: Environment<R, E, Outside>
  private process: TestProcess
  /** Undefined until the layer has been built. */
  private services: Context.Context<R | Services> | undefined
  private scope = Scope.makeUnsafe()
  private launches = 0
  private isStopping = false
  private readonly disk: SimDisk

  constructor({ ip, name }: Self, stage: Environment<R, E, Outside>) {
    this.name = name
    this.ip = ip
    this.stage = stage
    this.disk = new SimDisk(stage.time.world)
    this.process = new TestProcess(stage.time.world)
    this.process.end()
  }

  get running(): boolean {
    return this.process.state === "running" && this.services !== undefined
  }

  start(
    seeds: ReadonlyArray<Self>,
    { limit, mayHaveRestarted }: Limit & { readonly mayHaveRestarted: boolean }
  ): Effect.Effect<void, E | MemberStalled> {
    return Effect.suspend(() => {
      this.end("kill")
      this.isStopping = false
      this.process = new TestProcess(this.stage.time.world)
      const scope = this.scope = Scope.makeUnsafe()
      const transport = this.stage.net.layer(this.ip)
      const store = this.disk.store(this.process.gate)
      const layer = this.stage.layer({
        name: this.name,
        ip: this.ip,
        seeds,
        transport,
        store,
        isStopping: () => this.isStopping
      })
      const building = Layer.buildWithMemoMap(layer, Layer.makeMemoMapUnsafe(), scope).pipe(
        Effect.onError((cause) => Scope.close(scope, Exit.failCause(cause))),
        Effect.provideService(MayHaveRestarted, mayHaveRestarted)
      )
      return this.settle("start", this.launch(building), limit).pipe(
        Effect.tapCause(() => Effect.sync(() => this.end("kill"))),
        Effect.map((services) => {
          this.services = services
        })
      )
    })
  }

  readonly fork: TestMember<R>["fork"] = (effect) =>
    Effect.suspend(() => {
      this.stage.time.turn()
      const { process, services } = this
      if (process.state === "paused") return new MemberNotRunning({ member: this.name, state: "paused" })
      if (services === undefined) return new MemberNotRunning({ member: this.name, state: "ended" })
      return Effect.succeed(this.launch(Effect.provideContext(effect, services)))
    })

  readonly run: TestMember<R>["run"] = (effect, { limit } = {}) =>
    Effect.flatMap(this.fork(effect), (fiber) => this.settle("run", fiber, limit))

  readonly members = Effect.suspend(() => {
    this.stage.time.turn()
    return this.services === undefined
      ? Effect.fail(new MemberNotRunning({ member: this.name, state: "ended" }))
      : Context.get(this.services, Membership.Membership).members
  })

  readonly kill = Effect.sync(() => this.end("kill"))

  readonly vanish = Effect.sync(() => this.end("vanish"))

  readonly stop = Effect.andThen(
    this.fork(Effect.void),
    Effect.suspend(() => {
      this.isStopping = true
      return this.close
    })
  )

  readonly close = Effect.suspend(() =>
    this.settle("stop", this.launch(Scope.close(this.scope, Exit.void)), defaultLimit)
  ).pipe(
    Effect.ensuring(this.kill)
  )

  readonly pause = Effect.sync(() => {
    this.stage.time.turn()
    this.process.pause()
    this.stage.net.pause(this.ip)
  })

  readonly resume = Effect.sync(() => {
    this.stage.time.turn()
    this.process.resume()
    this.stage.net.resume(this.ip)
  })

  private end(how: "kill" | "vanish"): void {
    this.stage.time.turn()
    this.process.end()
    this.services = undefined
    this.stage.net[how](this.ip)
  }

  /** Forks a fiber in the process. It inherits the test's context, including its logger. */
  private launch<A, E2>(effect: Effect.Effect<A, E2, Outside>): Fiber.Fiber<A, E2> {
    const { context, scheduler } = this.process
    return Effect.runForkWith(Context.merge(this.stage.context, context))(
      effect.pipe(
        Random.withSeed(`${this.stage.time.world.seed} ${this.name} ${this.launches++}`),
        // Membership logs already use the "member" annotation for the subject of an event, so use "on" for the member
        // that writes the log.
        Effect.annotateLogs("on", this.name)
      ),
      { scheduler }
    )
  }

  /** Advances time until `fiber` completes. */
  private settle<A, E2>(
    task: MemberStalled["task"],
    fiber: Fiber.Fiber<A, E2>,
    limit: Duration.Input = defaultLimit
  ): Effect.Effect<A, E2 | MemberStalled> {
    const millis = Duration.toMillis(limit)
    return Effect.flatMap(
      this.stage.time.settle(fiber, millis),
      (exit): Effect.Effect<A, E2 | MemberStalled> =>
        exit ?? Effect.fail(new MemberStalled({ member: this.name, task, seconds: millis / 1000 }))
    )
  }
}
