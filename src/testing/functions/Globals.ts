/** Makes the clock, timers, console, `fetch` and `process.env` act for the running function. The test's own code runs
 * outside every function, and gets the originals. */
import { AsyncLocalStorage } from "node:async_hooks"
import process from "node:process"
import { format } from "node:util"
import * as RouterLink from "../../contract/protocol/RouterLink.ts"
import * as Bindings from "../../runtime/executor/guest/Bindings.ts"
import * as Disposal from "../../runtime/executor/guest/Disposal.ts"
import type { Realm } from "./bundle/Realm.ts"
import type { LogLine } from "./Records.ts"
import * as ThreadPool from "./ThreadPool.ts"
import { type Owner, VirtualTimer } from "./VirtualTimer.ts"

export interface Ambient extends Owner {
  readonly env: Record<string, string | undefined>
  readonly fetch: typeof fetch
  readonly log: (level: LogLine["level"], text: string) => void
  /** Set while a bundle's code runs. */
  readonly realm: Realm | undefined
  /** Sends one request, without following a redirect or decoding the response. */
  readonly send: typeof fetch
  /** Returns an error if a bundle may not connect to the address. */
  readonly checkSocket: (address: { readonly host: string; readonly port: number }) => Error | undefined
}

export type RealmMethod = (call: {
  readonly ambient: Ambient
  readonly realm: Realm
  readonly self: unknown
  readonly values: Values
  readonly original: (...values: Values) => unknown
}) => unknown

export type Restore = () => void
type Values = ReadonlyArray<unknown>

const storage = new AsyncLocalStorage<Ambient | undefined>()
const levels = { debug: "debug", log: "info", info: "info", warn: "warn", error: "error" } as const
const maxDelayMs = 2 ** 31 - 1

export const run = <A>(ambient: Ambient | undefined, job: () => A): A => storage.run(ambient, job)

export const current = (): Ambient | undefined => storage.getStore()

/** If the test has replaced the property again, that replacement stays. */
const replace = (owner: object, name: PropertyKey, value: unknown): Restore => {
  const original: unknown = Reflect.get(owner, name)
  Reflect.set(owner, name, value)
  return () => void (Reflect.get(owner, name) === value && Reflect.set(owner, name, original))
}

const override = (owner: object, name: string, method: (ambient: Ambient, values: Values) => unknown): Restore => {
  const apply = (original: Function, self: unknown, values: Values): unknown => {
    const ambient = storage.getStore()
    return ambient === undefined ? Reflect.apply(original, self, values) : method(ambient, values)
  }
  return replace(owner, name, new Proxy(Reflect.get(owner, name), { apply }))
}

/** Replaces a method for bundled functions only. */
export const overrideInRealm = (owner: object, name: string, method: RealmMethod): Restore => {
  const apply = (target: Function, self: unknown, values: Values): unknown => {
    const ambient = storage.getStore()
    if (ambient?.realm === undefined) return Reflect.apply(target, self, values)
    return method({
      ambient,
      realm: ambient.realm,
      self,
      values,
      original: (...given) => Reflect.apply(target, self, given)
    })
  }
  const target: unknown = Reflect.get(owner, name)
  return typeof target === "function" ? replace(owner, name, new Proxy(target, { apply })) : () => {}
}

const overrideTimer = (kind: "Interval" | "Timeout"): ReadonlyArray<Restore> => {
  const clear = globalThis[`clear${kind}`]
  return [
    override(globalThis, `set${kind}`, (ambient, [callback, delay, ...values]) => {
      if (typeof callback !== "function") throw new TypeError("the callback of a timer must be a function")
      const delayMs = Number(delay) >= 1 && Number(delay) <= maxDelayMs ? Math.trunc(Number(delay)) : 1
      return new VirtualTimer(ambient, { delayMs, repeats: kind === "Interval" }, () => callback(...values))
    }),
    replace(
      globalThis,
      `clear${kind}`,
      (timer: NodeJS.Timeout | VirtualTimer | number | string | undefined) => {
        if (timer instanceof VirtualTimer) return void timer.close()
        if (timer !== undefined && typeof timer !== "object") {
          ;[...storage.getStore()?.timers ?? []].find((own) => Number(own) === Number(timer))?.close()
        }
        return clear(timer)
      }
    )
  ]
}

const overrideDate = (): ReadonlyArray<Restore> => {
  const virtual: DateConstructor = new Proxy(Date, {
    apply: () => new virtual().toString(),
    construct: (Real, values, Target) => {
      const now = values.length === 0 ? storage.getStore()?.timeline.now() : undefined
      return Reflect.construct(Real, now === undefined ? values : [now], Target === virtual ? Real : Target)
    }
  })
  return [
    override(Date, "now", ({ timeline }) => timeline.now()),
    replace(Date.prototype, "constructor", virtual),
    replace(globalThis, "Date", virtual)
  ]
}

const overrideEnv = (): Restore => {
  let real = process.env
  const assigned = new WeakMap<Realm, NodeJS.ProcessEnv>()
  const get = (): NodeJS.ProcessEnv => {
    const ambient = storage.getStore()
    return (ambient?.realm && assigned.get(ambient.realm)) ?? ambient?.env ?? real
  }
  const set = (env: NodeJS.ProcessEnv): void => {
    const realm = storage.getStore()?.realm
    if (realm === undefined) real = env
    else assigned.set(realm, env)
  }

  Object.defineProperty(process, "env", { get, set })
  return () => void Object.defineProperty(process, "env", { value: real, writable: true })
}

const overrideWebCrypto = (): ReadonlyArray<Restore> => {
  const instance = crypto.subtle
  const subtle: Record<string, Function> = Object.getPrototypeOf(instance)
  return Object.entries(subtle).map(([name, method]) =>
    override(
      subtle,
      name,
      ({ timeline }, values) => Reflect.apply(method, instance, values).finally(timeline.hold("transfers"))
    )
  )
}

const overrideAll = (): ReadonlyArray<Restore> => [
  ...overrideDate(),
  ...overrideTimer("Timeout"),
  ...overrideTimer("Interval"),
  override(
    globalThis,
    "setImmediate",
    ({ timeline }, values) => Reflect.apply(timeline.setImmediate, undefined, values)
  ),
  override(AbortSignal, "timeout", (ambient, [delay]) => {
    const controller = new AbortController()
    const abort = (): void =>
      controller.abort(new DOMException("The operation was aborted due to timeout", "TimeoutError"))
    new VirtualTimer(ambient, { delayMs: Number(delay) }, abort).unref()
    return controller.signal
  }),
  ...Object.entries(levels).map(([method, level]) =>
    override(console, method, ({ log }, values) => log(level, format(...values)))
  ),
  override(globalThis, "fetch", ({ fetch }, values) => Reflect.apply(fetch, undefined, values)),
  overrideEnv(),
  ...overrideWebCrypto(),
  ThreadPool.follow(() => storage.getStore()?.timeline),
  replace(process, RouterLink.instance, Disposal.current),
  replace(process, RouterLink.bindings, Bindings.current)
]

/** Concurrent tests share the replacements, and the last one restores the originals. */
export const share = (replaceAll: () => ReadonlyArray<Restore>): () => Restore => {
  let users = 0
  let restores: ReadonlyArray<Restore> = []
  return () => {
    if (users++ === 0) restores = replaceAll()
    return () => {
      if (--users === 0) restores.forEach((restore) => restore())
    }
  }
}

export const install: () => Restore = share(overrideAll)
