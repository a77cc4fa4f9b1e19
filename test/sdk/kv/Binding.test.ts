import { beforeEach, describe, expect, it, onTestFinished, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as WorkerKv from "../../../src/bundler/router/WorkerKv.ts"
import * as RouterLink from "../../../src/contract/protocol/RouterLink.ts"
import * as Binding from "../../../src/sdk/kv/Binding.ts"
import type { Run } from "../../../src/sdk/kv/Client.ts"
import type * as Kv from "../../../src/sdk/kv/Kv.ts"
import * as KvStore from "../../../src/sdk/kv/KvStore.ts"
import * as TestBinding from "./TestBinding.ts"

let writes: Array<string>
let warnings: Array<string>
beforeEach(() => {
  writes = []
  warnings = []
  const spy = vi.spyOn(console, "warn").mockImplementation((text) => void warnings.push(text))
  return () => spy.mockRestore()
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

describe.each([["a binding", make], ["a Worker's binding", inWorker]])("%s", (_, open) => {
  it.each(Object.keys(calls) as Array<keyof Kv.Binding>)(
    "warns once about each thing that %s ignores",
    async (name) => {
      const kv = open()
      const [values, options] = calls[name]
      await call(kv, name, ...values, { ...options, unset: undefined }, undefined)
      expect(warnings).toEqual([])

      for (let i = 0; i < 2; i++) {
        await call(kv, name, ...values, { ...options, expirationTTL: "secret", "secret@example.com": 1 })
        await call(kv, name, ...values, options, "secret")
      }
      expect(warnings).toEqual(
        [`the option "expirationTTL"`, "an unknown option", "arguments after its options"].map((subject) =>
          expect.stringContaining(`${name}() ignores ${subject}`)
        )
      )
      expect(warnings.join()).not.toContain("secret")
    }
  )

  it.each([60, "EX", ["EX", 60], new Date(), () => {}])("still works with the options %s", async (options) => {
    const kv = open()
    const names = ["put", "update", "delete", "increment", "list"] as const
    for (const name of names) await call(kv, name, ...calls[name][0], options)
    expect(warnings).toEqual(names.map((name) => expect.stringContaining(`${name}() ignores options that are not`)))
  })
})

it.each<[ReadonlyArray<unknown>, string]>([
  [["EX", 60], "for EX, use { expirationTtl: seconds }"],
  [[["px", 60, "nx"]], "milliseconds / 1000 }; for NX, use { ifVersion: null }"],
  [[{ EX: 60 }], "for EX, use { expirationTtl: seconds }"],
  [[{ ex: 1 }], "for EX,"],
  [[{ NX: true, expirationTtl: 60 }], "for NX, use { ifVersion: null }"],
  [[{ xx: true }], "for XX, use { ifVersion }"],
  [[{ EXAT: 1 }], "for EXAT, use { expiration: seconds }"],
  [[{ pxat: 1 }], "for PXAT, use { expiration: milliseconds / 1000 }"],
  [["KEEPTTL"], "for KEEPTTL, use { keepTtl: true }"],
  [[{ IFEQ: "" }], "for IFEQ, use update()"],
  [[{ GET: true }], "for GET, use update()"],
  [[{ condition: "NX" }], "for NX,"],
  [[{ expiration: { type: "PX", value: 60 } }], "for PX,"],
  [[60, "NX"], "for NX,"],
  [[{ expirationTtl: 60 }, "NX"], "for NX,"],
  [[60, 1], "must be an object"],
  [["60"], "must be an object"],
  [[true], "must be an object"]
])("stores nothing if the options of `set` are %j", async (rest, advice) => {
  await expect(call(make(), "set", "code", "1234", ...rest))
    .rejects.toMatchObject({ code: "invalid", message: expect.stringContaining(advice) })
  expect(writes).toEqual([])
})

it.each<[keyof Kv.Binding, ...ReadonlyArray<unknown>]>([
  ["set", 2500],
  ["set", 2500, undefined],
  ["set", { ttl: 60 }],
  ["set", { NX: false, EX: null, keepTtl: true }],
  ["set", { EX: 0, px: Number.NaN }],
  ["set", { keepTTL: true }],
  ["set", { condition: "new", metadata: "EX" }],
  ["set", { EX: 60, expirationTtl: 60 }],
  ["set", { nx: true, ifVersion: null }],
  ["put", { EX: 60, NX: true }]
])("only warns if the options of `%s` are %j", async (name, ...rest) => {
  await call(make(), name, "code", "1234", ...rest)
  expect(writes).toEqual(["code"])
  expect(warnings[0]).toContain(`${name}() ignores`)
})

it("accepts a falsy value for options, and a format for a read's", async () => {
  const kv = make()
  await call(kv, "get", "a", "text")
  await call(kv, "set", "a", "", null)
  expect(warnings).toEqual([])

  await call(kv, "set", "b", "", false)
  expect(writes).toEqual(["a", "b"])
})

it("warns about another method's option, and about a value that has no effect", async () => {
  await call(make(), "delete", "a", { expirationTtl: 60 })
  await call(make(), "put", "a", "", { keepTtl: "yes" })
  expect(warnings).toEqual([
    expect.stringContaining(`delete() ignores the option "expirationTtl"`),
    expect.stringContaining(`put() ignores this value of "keepTtl"`)
  ])
})

it("bounds its warnings, and has none for a call that fails", async () => {
  await expect(call(Binding.unbound("DATA"), "put", "a", "", { ttl: 1 })).rejects.toMatchObject({ code: "unbound" })
  expect(warnings).toEqual([])

  const kv = make()
  for (let i = 0; i < 500; i++) {
    await call(kv, "put", "a", "", { [String(i).replace(/\d/g, (n) => "abcdefghij".charAt(+n))]: 1 })
  }
  expect(warnings).toHaveLength(64)
})
