import { beforeEach, describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as RouterLink from "../../../src/contract/protocol/RouterLink.ts"
import * as Binding from "../../../src/sdk/kv/Binding.ts"
import type { Run } from "../../../src/sdk/kv/Client.ts"
import type * as Kv from "../../../src/sdk/kv/Kv.ts"
import * as KvStore from "../../../src/sdk/kv/KvStore.ts"
import * as WorkerKv from "../../../src/sdk/router/WorkerKv.ts"
import * as TestBinding from "./TestBinding.ts"

let writes: Array<string>
beforeEach(() => {
  writes = []
})

const run: Run = async (head) => {
  if (head._tag === "Get") return { _tag: "Found", value: new Uint8Array(), version: "1" }
  if (head._tag === "List") return { _tag: "Page", keys: [] }
  if (head._tag !== "Commit") writes.push(head.key)
  return { _tag: "Written", version: "2", count: 1 }
}

const make = () => TestBinding.make("DATA", run)

const provideEnv = (): Kv.Binding => {
  const DATA = make()
  Reflect.set(process, RouterLink.bindings, () => ({ DATA }))
  onTestFinished(() => void Reflect.deleteProperty(process, RouterLink.bindings))
  return DATA
}

const call = (kv: Kv.Binding, method: keyof Kv.Binding, ...values: ReadonlyArray<unknown>): Promise<unknown> =>
  Reflect.apply(kv[method], undefined, values)

const sources: Readonly<Record<string, () => () => Kv.Binding>> = {
  "a shared binding": () => Binding.share(make).bind(undefined, "DATA"),
  "the binding in `env`": () => {
    provideEnv()
    return () => Binding.findOwn("DATA") ?? expect.unreachable()
  }
}

describe.each(Object.entries(sources))("the copies of %s", (_, prepare) => {
  const append = (text: string | null) => `${text}x`

  it("can be changed separately, even after a store has adopted them", async () => {
    const open = prepare()
    const tables = ["user/", "cart/"].map((prefix) => {
      const kv = open()
      const put = kv.put.bind(kv)
      const store = KvStore.make(kv)
      Object.assign(kv, { put: (key: string, text: string) => put(prefix + key, text) })
      return store
    })

    for (const store of [...tables, KvStore.make(open())]) await Effect.runPromise(store.modify("7", append))
    expect(writes).toEqual(["user/7", "cart/7", "7"])
  })

  it("combine their updates", async () => {
    const open = prepare()
    await Promise.all(Array.from({ length: 20 }, () => open().update("a", append)))
    await Promise.all(Array.from({ length: 20 }, () => Effect.runPromise(KvStore.make(open()).modify("b", append))))
    expect(writes).toEqual(["a", "a", "b", "b"])
  })
})

describe("a program that inspects or wraps a binding", () => {
  it("finds only methods, with their names and parameters", () => {
    const kv = make()
    const shapes = Reflect.ownKeys(kv).map((key) => `${Reflect.get(kv, key).name}/${Reflect.get(kv, key).length}`)
    expect(shapes.join(" ")).toBe(
      "get/2 getWithMetadata/2 set/3 put/0 touch/2 update/3 delete/2 increment/1 list/1 transaction/1 watch/1"
    )
  })

  it("can walk it without meeting a cycle", () => {
    const depthOf = (value: unknown): number =>
      Object(value) === value
        ? 1 + Math.max(0, ...Reflect.ownKeys(Object(value)).map((key) => depthOf(Reflect.get(Object(value), key))))
        : 0
    expect(depthOf(make())).toBe(3)
  })

  it("still writes to its own namespace after borrowing another's method", async () => {
    const other = TestBinding.make("OTHER", () => expect.unreachable())
    Object.assign(provideEnv(), { get: Reflect.get(other, "get") })
    await Binding.findOwn("DATA")?.put("a", "1")
    expect(writes).toEqual(["a"])
  })

  const deep = <A extends object>(target: A, calls: Array<string>): A =>
    new Proxy(target, {
      get: (_, key) => deep(Reflect.get(target, key) as object, calls),
      apply: (_, self, values) => {
        calls.push(String(Reflect.get(target, "name")))
        return Reflect.apply(target as () => unknown, self, values)
      }
    })
  const flat = (target: Kv.Binding, calls: Array<string>): Kv.Binding =>
    new Proxy(target, {
      get: (_, key: keyof Kv.Binding) => (...values: Array<unknown>) => {
        calls.push(key)
        return call(target, key, ...values)
      }
    })

  it.each([["flat", flat], ["recursive", deep]] as const)(
    "sees a store's calls through a %s proxy",
    async (_, wrap) => {
      const calls: Array<string> = []
      await Effect.runPromise(KvStore.make(wrap(make(), calls)).modify("a", (text) => `${text}x`))
      expect(calls).toEqual(["getWithMetadata", "put"])
    }
  )
})

const lifetime = { expirationTtl: 60, expiration: 4e9 }
const conditions = { ifVersion: "1", idempotencyKey: "secret" }
const all = { ...lifetime, ...conditions, keepTtl: true, metadata: "secret" }

/** The arguments before a method's options, and every option that it takes. */
const calls: Readonly<Record<keyof Kv.Binding, readonly [ReadonlyArray<unknown>, object]>> = {
  get: [["secret"], { type: "text", cacheTtl: 60 }],
  getWithMetadata: [["secret"], { type: "text", cacheTtl: 60 }],
  set: [["secret", "secret"], all],
  put: [["secret", "secret"], all],
  touch: [["secret"], { ...lifetime, ...conditions }],
  update: [["secret", () => "secret"], { ...lifetime, keepTtl: false }],
  delete: [["secret"], conditions],
  increment: [["secret", 1], { ...lifetime, idempotencyKey: "secret" }],
  list: [[], { prefix: "secret", limit: 5, cursor: null }]
}

const inWorker = (): Kv.Binding => {
  const kv = provideEnv()
  WorkerKv.install()
  return kv
}

const invalid = (message: string) => ({ code: "invalid", message: expect.stringContaining(message) })

describe.each([["a binding", make], ["a Worker's binding", inWorker]])("%s", (_, open) => {
  it.each(Object.keys(calls) as Array<keyof Kv.Binding>)("takes only the options of %s", async (name) => {
    const kv = open()
    const [values, options] = calls[name]
    const wrong = [
      [{ ...options, unknown: "secret" }],
      [{ ...options, "secret@example.com": 1 }],
      [options, "secret"],
      ["secret"],
      [["secret"]],
      [true],
      [new Date()]
    ]
    for (const rest of wrong) {
      const error = await call(kv, name, ...values, ...rest).catch((error: unknown) => error)
      expect(error).toMatchObject({ code: "invalid" })
      expect(String(error)).not.toContain("secret")
    }
    expect(writes).toEqual([])

    await call(kv, name, ...values, { ...options, unset: undefined }, undefined)
  })
})

describe.each(["put", "set"] as const)("%s", (name) => {
  it.each<[ReadonlyArray<unknown>, string]>([
    [["EX", 60], "for EX, use { expirationTtl: seconds }"],
    [[["px", 60, "nx"]], "milliseconds / 1000 }; for nx, use { ifVersion: null }"],
    [[{ EX: 60 }], "for EX, use { expirationTtl: seconds }"],
    [[{ ttl: 60 }], "{ expirationTtl: seconds }"],
    [[{ expirationTTL: 60 }], "use { expirationTtl }"],
    [[{ NX: true, expirationTtl: 60 }], "for NX, use { ifVersion: null }"],
    [[{ EXAT: 1 }], "for EXAT, use { expiration: seconds }"],
    [["KEEPTTL"], "for KEEPTTL, use { keepTtl }"],
    [[{ condition: "NX" }], "use { ifVersion"],
    [[{ expiration: { type: "PX", value: 60 } }], "expiration must be in seconds"],
    [[{ keepTtl: "yes" }], "true or false"],
    [[60, "NX"], "for NX,"]
  ])("stores nothing, and names the right option, if given %j", async (rest, advice) => {
    await expect(call(make(), name, "code", "1234", ...rest)).rejects.toMatchObject(invalid(advice))
    expect(writes).toEqual([])
  })
})

it("rejects a prefix in place of a listing's options, and another method's option", async () => {
  await expect(call(make(), "list", "ada/")).rejects.toMatchObject(invalid("{ prefix,"))
  await expect(call(make(), "delete", "a", { expirationTtl: 60 })).rejects.toMatchObject(invalid("expirationTtl"))
  await expect(call(make(), "put", "a", "", 60)).rejects.toMatchObject(invalid("expirationTtl"))
})

it.each<[string, keyof Kv.Binding, unknown, number | undefined]>([
  ["Keyv's lifetime", "set", 2500, 2500],
  ["Keyv's absent lifetime", "set", 0, undefined],
  ["unstorage's lifetime", "put", { expirationTtl: 60, ttl: 5 }, 60_000],
  ["options that are switched off", "put", false, undefined],
  ["null for options", "put", null, undefined]
])("takes %s", async (_, name, options, ttlMs) => {
  const sent = vi.fn(run)
  await call(TestBinding.make("DATA", sent), name, "a", "", options)
  expect(sent.mock.calls.map(([head]) => head)).toMatchObject([{ _tag: "Put", ttlMs }])
})
