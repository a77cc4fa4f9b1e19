/** Stands in for a node's gateway and executor, which need real threads.
 *
 * It follows the catalog over the real link, routes domains, checks access tokens, splits calls during a rollout, and "runs" a function
 * by reading the response out of its bundle. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Redacted from "effect/Redacted"
import { hash } from "node:crypto"
import type { ControlApi, ControlLink, GatewayApi, GatewayLink } from "../../../src/contract/LinkApi.ts"
import { Histograms } from "../../../src/contract/protocol/CallHistogram.ts"
import * as JobLink from "../../../src/contract/protocol/JobLink.ts"
import type * as Link from "../../../src/contract/protocol/Link.ts"
import { monotonicTime } from "../../../src/library/actor/MonotonicClock.ts"
import { Store } from "../../../src/library/cluster/Store.ts"
import { Keyring, type Ring } from "../../../src/library/membership/Keyring.ts"
import * as Channel from "../../../src/os/Channel.ts"
import { AdminHandler } from "../../../src/platform/api/AdminHandler.ts"
import { Catalog } from "../../../src/platform/catalog/Catalog.ts"
import type { Route } from "../../../src/platform/domains/DomainRecord.ts"
import { JobStore } from "../../../src/platform/jobs/store/JobStore.ts"
import { LocalGateway } from "../../../src/platform/placement/LocalGateway.ts"
import * as RolloutRecord from "../../../src/platform/rollout/RolloutRecord.ts"
import { Sealing } from "../../../src/platform/secrets/Sealing.ts"
import type { Credential } from "../../../src/platform/tokens/TokenRecord.ts"
import * as TokenText from "../../../src/platform/tokens/TokenText.ts"
import { CallSampler } from "../../../src/runtime/gateway/metrics/CallSampler.ts"
import { ValueFeed } from "../../../src/runtime/gateway/ValueFeed.ts"
import { warmOf } from "../../runtime/gateway/Fakes.ts"
import type { Image, Request, Response } from "./Driver.ts"
import * as SimVolumes from "./SimVolumes.ts"

const unconfirmed: Response = { status: 503, body: JSON.stringify({ reason: "unavailable", retryable: true }) }

const enqueue = Effect.fnUntraced(function*(name: string, { body = "", delay = "0d" }: Request) {
  const callId = `job-${yield* Random.nextIntBetween(0, 2 ** 40)}`
  const element = JobLink.encodeRequest({ url: "/", headers: [], body: btoa(body) })
  const seconds = Number.parseInt(delay) * (delay.endsWith("d") ? 86_400 : 1)
  const job = { name, id: callId, element, isCustomId: false, delay: Duration.seconds(seconds) }
  const isStored = yield* Effect.isSuccess((yield* JobStore).enqueue(job))
  return isStored ? { status: 202, body: JSON.stringify({ callId }) } : unconfirmed
})

export class SimGateway {
  readonly #splits = new Map<string, Link.Split | undefined>()
  readonly #sampler = new CallSampler()
  readonly #totals = new Histograms()
  readonly #values = new ValueFeed()
  readonly #app: ReturnType<typeof SimVolumes.makeApp>
  /** The versions that have an instance here, with their functions' names. */
  readonly #warm = new Map<string, string>()
  readonly #placement: Image["placement"]
  #reserved: Link.NodeLoad["reserved"] = []
  #hasCatalog = false
  #hasView = false
  #isDraining = false
  #rejection: string | undefined
  #calls = 0

  /** The control plane's end of the link. */
  readonly port: GatewayLink
  readonly link: ControlLink

  constructor(volumes: Store["Service"], fork: (effect: Effect.Effect<unknown>) => unknown, { placement }: Image) {
    const [control, gateway] = Channel.pair<GatewayApi, ControlApi>()
    this.#app = SimVolumes.makeApp(volumes, gateway)
    this.port = control
    this.link = gateway
    this.#placement = placement
    gateway.handle({
      ...placement && {
        measure: (_, { end }) =>
          end({ ...this.#measure(placement.isFull()), ...placement.isShortOfCpu?.() === true && { cpuShortage: 0.9 } }),
        troubles: (_, { end }) => end(placement.isShortOfCpu?.() === true ? { cpuShortage: 0.9 } : {}),
        reserve: (reserved) => this.#reserved = reserved,
        startupCheck: ({ manifest }, { write }) => {
          this.#start(manifest)
          write({ _tag: "Started", tookMs: 1 })
        },
        move: ({ to, warm: { name, version } }, { end }) => {
          if (this.#warm.delete(version)) this.link.notify("stopped", version)
          placement.startOn(to, name, version)
          end("warm")
        }
      },
      samples: (_, { end }) =>
        fork(Effect.map(monotonicTime, (now) => end(this.#sampler.take([], now, (_, text) => text)))),
      totals: (names, { end }) => end(this.#totals.read(names)),
      warmSet: (_, { end }) =>
        end(placement ? Array.from(this.#warm, ([version, name]) => warmOf({ name, version })) : []),
      unsaved: (_, { end }) => end([]),
      view: () => this.#hasView = true,
      draining: () => this.#isDraining = true,
      catalog: (change) => this.#update(change),
      task: (request, reply) => {
        const end = (kind: "exited" | "stopped" | "timeout") => reply.end({ kind, code: 0, message: "" })
        if (request._tag !== "Run" || request.label !== "worker") {
          return fork(Effect.map(this.#app.release, () => end("exited")))
        }
        // A background process never exits by itself.
        reply.onCancel = () => end("stopped")
        return request.timeoutMs === undefined ? reply.write({ _tag: "Started" }) : end("timeout")
      },
      sync: (_, reply) => reply.end(true)
    })
  }

  get isReady(): boolean {
    return this.#hasCatalog && this.#hasView && !this.#isDraining && this.#rejection === undefined
  }

  #start({ name, version }: { readonly name: string; readonly version: string }): void {
    if (!this.#warm.has(version)) this.link.notify("started", version)
    this.#warm.set(version, name)
  }

  #measure(isFull: boolean): Link.NodeLoad {
    const idle = { instances: 1, inflight: 0, queued: 0, utilization: 0, queueMs: 0, isActive: false }
    const held = this.#reserved.map(([name]) => ({ ...idle, name, version: "" }))
    const pools = [...Array.from(this.#warm, ([version, name]) => ({ ...idle, name, version })), ...held]
    const memory = { freeMb: isFull ? 0 : 4000, spareMb: isFull ? 0 : 3590, totalMb: 4096, isFull }
    return { ...memory, spareCores: 2, instances: pools.length, maxInstances: 64, reserved: this.#reserved, pools }
  }

  #update({ functions, rejection, removed, values, whole }: Link.Functions): void {
    this.#rejection = rejection
    this.#hasCatalog ||= whole
    this.#values.update(values)
    for (const { name, split } of functions) this.#splits.set(name, split)
    for (const name of removed) this.#splits.delete(name)
  }

  handle(
    request: Request
  ): Effect.Effect<
    Response,
    never,
    AdminHandler | Catalog | LocalGateway | JobStore | Keyring | Sealing | Store
  > {
    const { host, path } = request
    if (path.startsWith("/async-function/")) return enqueue(path.slice("/async-function/".length), request)
    if (path.startsWith("/volume/")) return this.#app.call(path.slice("/volume/".length), request.body ?? "")
    if (path === "/reserved") return Effect.succeed({ status: 200, body: this.#reserved.join() })
    if (path.startsWith("/evict/")) return this.#evict(path.slice("/evict/".length))
    if (path.startsWith("/start/")) {
      const [name = "", version = ""] = path.split("/").slice(2)
      return Effect.as(Effect.sync(() => this.#start({ name, version })), { status: 200, body: "" })
    }
    if (path.startsWith("/count/")) return this.#count(path.split("/").slice(2))
    if (path === "/function-count") return Effect.succeed({ status: 200, body: `${this.#splits.size}` })
    if (path === "/readyz") return Effect.succeed({ status: this.isReady ? 200 : 503, body: "" })
    if (host !== undefined) {
      const route = this.#values.view<Route>("domain").values().find(({ domain }) => domain === host)
      return route === undefined ? Effect.succeed({ status: 404, body: "" }) : this.#call(route.function, "")
    }
    if (path.startsWith("/dispatch/")) return this.#dispatch(path.slice("/dispatch/".length))
    const [, name, reference = ""] = /^\/function\/(\w+)(.*)$/.exec(path) ?? []
    if (name !== undefined) return reference === "/env" ? this.#readSecret(name) : this.#call(name, reference)
    return Effect.flatMap(Keyring, ({ ring }) => this.#admin(request, ring))
  }

  #admin(
    { body, method, path, token }: Request,
    ring: Ring
  ): Effect.Effect<Response, never, AdminHandler | LocalGateway> {
    if (this.#rejection !== undefined) return Effect.succeed({ status: 503, body: this.#rejection })
    const credential = this.#values.view<Credential>("token").get(TokenText.recordNameOf(hash("sha256", token)))
    const grant = credential?.revokedAt === undefined ? credential?.grant : undefined
    if (grant === undefined && !ring.keys().some((key) => Redacted.value(key.token) === token)) {
      return Effect.succeed({ status: 403, body: "" })
    }
    const request = { method, path, grant, query: "", callId: "", body: body === undefined ? body : Buffer.from(body) }
    const handled = Effect.gen({ self: this }, function*() {
      const starter = this.#placement && (yield* LocalGateway).starter
      return yield* (yield* AdminHandler).handle(request, starter)
    })
    return Effect.map(handled, (reply) => ({
      status: reply.status,
      body: reply.body instanceof Uint8Array ? new TextDecoder().decode(reply.body) : ""
    }))
  }

  /** Looks up a function's route, and starts it here if it runs nowhere. Responds with the node that would serve the
   * call, or `here`. */
  #dispatch(name: string): Effect.Effect<Response, never, Catalog> {
    return Effect.gen({ self: this }, function*() {
      const catalog = yield* Catalog
      const { bundle, version } = yield* catalog.resolve(name, undefined)
      const peer = this.#warm.has(version) ?
        undefined :
        yield* Effect.callback<string | undefined>((resume) =>
          void this.link.request("locate", version, {}, (found) => resume(Effect.succeed(found?.nodes[0]?.id)))
        )
      if (peer !== undefined) return { status: 200, body: peer }
      yield* catalog.bundlePath(bundle)
      this.#start({ name, version })
      return { status: 200, body: "here" }
    }).pipe(Effect.catch(({ _tag }) => Effect.succeed({ status: 502, body: _tag })))
  }

  /** Counts a call to each of the functions, as if it had ended with `result`. Some results are also crashes. */
  #count([names = "", result = "", ms = "5"]: ReadonlyArray<string>): Effect.Effect<Response, never, Catalog> {
    return Effect.gen({ self: this }, function*() {
      for (const name of names.split(",")) {
        const manifest = yield* Effect.orDie((yield* Catalog).resolve(name, undefined))
        this.#sampler.record(
          manifest,
          result,
          { totalMs: Number(ms), startMs: 0, execMs: Number(ms) },
          yield* monotonicTime
        )
        if (result !== "crashed") continue
        this.link.notify("crashed", { name, version: manifest.version, reason: result, hadStarted: true })
      }
      return { status: 200, body: "" }
    })
  }

  #evict(evicted: string): Effect.Effect<Response> {
    for (const [version, name] of this.#warm) {
      if (name !== evicted) continue
      this.#warm.delete(version)
      this.link.notify("stopped", version)
      this.link.notify("evicted", warmOf({ name, version }))
    }
    return Effect.succeed({ status: 200, body: "" })
  }

  #readSecret(name: string): Effect.Effect<Response, never, Catalog | Sealing> {
    const secrets = this.#values.view<{ readonly name: string; readonly sealed: string }>("secret")
    return Effect.gen(function*() {
      const { options } = yield* (yield* Catalog).resolve(name, undefined)
      const { sealed } = yield* Effect.fromNullishOr(
        secrets.values().find((each) => each.name === options?.secrets?.["VALUE"])
      )
      return { status: 200, body: Redacted.value(yield* (yield* Sealing).open(sealed)) }
    }).pipe(Effect.catch((error) => Effect.succeed({ status: 502, body: error._tag })))
  }

  #call(name: string, reference: string): Effect.Effect<Response, never, Catalog | Store> {
    const split = reference === "" ? this.#splits.get(name) : undefined
    const stats = this.#totals
    const isCanary = split !== undefined && this.#calls++ % 2 === 0
    return Effect.gen(function*() {
      const [catalog, store] = [yield* Catalog, yield* Store]
      const { bundle } = yield* catalog.resolve(name, isCanary ? `@${split.to}` : reference)
      const location = yield* catalog.bundlePath(bundle)
      const code = Option.getOrUndefined(yield* store.read(location.slice(store.location("").length)))
      if (split !== undefined) {
        stats.add({ name: RolloutRecord.countsOf(split.stage)[isCanary ? 1 : 0], errors: 0, first: 0, counts: [1] })
      }
      return { status: 200, body: /"(.*)"/.exec(new TextDecoder().decode(code))?.[1] ?? "" }
    }).pipe(
      Effect.catchTag(
        "NotFound",
        ({ unavailable }) => Effect.succeed(unavailable ? unconfirmed : { status: 404, body: "" })
      ),
      Effect.catch((error) => Effect.succeed({ status: 502, body: error.detail }))
    )
  }
}
