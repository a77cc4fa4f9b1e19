/** Differential tests: lazy requests, responses and headers must match the native classes for any sequence of operations. */
import { afterAll, assert, describe, it } from "@effect/vitest"
import { inspect } from "node:util"
import * as HeaderBlock from "../../../src/contract/protocol/HeaderBlock.ts"
import * as Prng from "../../../src/library/swim/Prng.ts"
import * as AbortSignals from "../../../src/runtime/executor/guest/AbortSignals.ts"
import { Call } from "../../../src/runtime/executor/guest/Call.ts"
import * as LazyHeaders from "../../../src/runtime/executor/guest/LazyHeaders.ts"
import * as LazyRequest from "../../../src/runtime/executor/guest/LazyRequest.ts"
import * as LazyResponse from "../../../src/runtime/executor/guest/LazyResponse.ts"
import * as Mux from "../../../src/runtime/mux/Mux.ts"

const usual = { Headers: globalThis.Headers, Request: globalThis.Request, Response: globalThis.Response }
const usualJson = Object.getOwnPropertyDescriptor(Response, "json")
AbortSignals.install()
LazyRequest.install()
LazyResponse.install()
afterAll(() => {
  Object.assign(globalThis, usual)
})

type Body = Request | Response

/** Captures an operation's result or error. */
const outcome = async (run: () => unknown): Promise<unknown> => {
  try {
    return await run()
  } catch (error) {
    return error instanceof Error ? `${error.name}: ${error.message}` : error
  }
}

const reads = {
  text: (object: Body) => object.text(),
  json: (object: Body) => object.json(),
  bytes: async (object: Body) => [...await object.bytes()],
  arrayBuffer: async (object: Body) => [...new Uint8Array(await object.arrayBuffer())],
  blob: async (object: Body) => {
    const blob = await object.blob()
    return [blob.type, await blob.text()]
  },
  formData: async (object: Body) => [...await object.formData()],
  stream: async (object: Body) => {
    if (object.body === null) return null
    const chunks: Array<Uint8Array> = []
    for await (const chunk of object.body) chunks.push(chunk)
    return Buffer.concat(chunks).toString()
  }
}

const keptHeaders = new WeakMap<Body, Headers>()
const readers = new WeakMap<Body, ReadableStreamDefaultReader | undefined>()

const looks = {
  headers: (object: Body) => [...object.headers],
  bodyUsed: (object: Body) => object.bodyUsed,
  locked: (object: Body) => object.body?.locked,
  clone: (object: Body) => object.clone().text(),
  "change a header": (object: Body) => {
    object.headers.set("x-set", "1")
    object.headers.delete("b")
    return object.headers.get("X-SET")
  },
  "change a header that needs conversion": (object: Body) => object.headers.append("X-Padded", " 1 "),
  "delete the type": (object: Body) => object.headers.delete("content-type"),
  "print the headers": (object: Body) => inspect(object.headers),
  "keep the headers": (object: Body) => {
    const kept = keptHeaders.get(object) ?? object.headers
    keptHeaders.set(object, kept)
    kept.append("X-Kept", "1")
    return [kept === object.headers, [...kept]]
  },
  tag: (object: Body) => [Object.prototype.toString.call(object), Object.keys(object), object.constructor.name],
  "send to a thread": (object: Body) => structuredClone(object)
}

const member = (name: string) => (object: object): unknown => Reflect.get(object, name)

const requestMembers = [
  "method",
  "url",
  "destination",
  "referrer",
  "referrerPolicy",
  "mode",
  "credentials",
  "cache",
  "redirect",
  "integrity",
  "keepalive",
  "duplex"
]
const ofRequest = {
  ...reads,
  ...looks,
  ...Object.fromEntries(requestMembers.map((name) => [name, member(name)])),
  copy: async (request: Request) => {
    const copy = new Request(request, { headers: { a: "copied" } })
    return [copy.method, copy.url, [...copy.headers], await copy.text()]
  },
  "copy as it is": (request: Request) => [...new Request(request).headers],
  aborted: (request: Request) => request.signal.aborted,
  class: (request: Request) => [request instanceof Request, request.constructor === Request],
  print: (request: Request) => inspect(request, { sorted: true })
}

/** Consumes a response in the same way as `ResponseWriter`. */
const send = async (response: Response): Promise<unknown> => {
  const plain = LazyResponse.take(response)
  if (plain !== undefined) return [plain.status, plain.headers, Buffer.from(plain.text ?? "").toString()]
  return [response.status, [...response.headers], Buffer.from(await response.bytes()).toString()]
}

const responseMembers = ["type", "url", "redirected", "status", "ok", "statusText"]
const ofResponse = {
  ...reads,
  ...looks,
  ...Object.fromEntries(responseMembers.map((name) => [name, member(name)])),
  class: (response: Response) => [response instanceof Response, response instanceof usual.Response],
  copy: async (response: Response) => {
    const copy = new Response(response.body, response)
    return [copy.status, [...copy.headers], await copy.text()]
  },
  "copy without reading": (response: Response) => {
    const copy = new Response(response.body, response)
    copy.headers.set("x-copy", "1")
    return [copy.body === response.body, copy.bodyUsed, [...copy.headers]]
  },
  lock: (object: Body) => void readers.set(object, object.body?.getReader()),
  unlock: (object: Body) => readers.get(object)?.releaseLock(),
  cancel: (object: Body) => object.body?.cancel(),
  "send a copy": (response: Response) => send(new Response(response.body, response)),
  "read into a buffer": async ({ body }: Response) => {
    const reader = body?.getReader({ mode: "byob" })
    const chunk = await reader?.read(new Uint8Array(3))
    reader?.releaseLock()
    return chunk
  }
}

/** Applies operations to both in the same order. */
const compare = async <A>(
  [light, real]: readonly [A, A],
  operations: Readonly<Record<string, (object: A) => unknown>>,
  seed: number
): Promise<void> => {
  const random = Prng.make(seed)
  const all = Object.entries(operations)
  const done: Array<string> = []
  for (let count = 1 + Prng.below(random, 7); count > 0; count--) {
    const [name, run] = all[Prng.below(random, all.length)] ?? ["", () => undefined]
    done.push(name)
    const [ours, theirs] = [await outcome(() => run(light)), await outcome(() => run(real))]
    assert.deepStrictEqual(ours, theirs, `seed ${seed}: ${done.join(", ")}`)
  }
}

const origin = "http://shop.example:8080"

/** Creates a lazy request and an equivalent native one. */
const requests = (asked: {
  readonly method: string
  readonly url: string
  readonly headers?: ReadonlyArray<readonly [string, string]>
  readonly parts?: ReadonlyArray<string | Uint8Array>
}) => {
  const { headers = [], method, parts, url } = asked
  const length: ReadonlyArray<readonly [string, string]> = parts === undefined ? [] : [["content-length", "9"]]
  const stream = Mux.makeNullStream()
  const call = new Call(stream, {
    callId: "c",
    method,
    url,
    headers: HeaderBlock.fromPairs([...headers, ...length]),
    timeoutMs: 1000,
    depth: 0,
    origin
  })
  const chunks = parts?.map((part) => Buffer.from(part)) ?? []
  for (const chunk of chunks) stream.onData?.(chunk)
  stream.onEnd?.(Buffer.alloc(0))
  const real = new Request(`${origin}${url}`, {
    method,
    headers: [...headers, ...length].map(([name, value]): [string, string] => [name, value]),
    ...(method === "GET" || method === "HEAD" ? {} : { body: ReadableStream.from(chunks), duplex: "half" as const })
  })
  return { call, pair: [LazyRequest.make(call), real] as const, stream }
}

describe("LazyRequest", () => {
  const asked: ReadonlyArray<Parameters<typeof requests>[0]> = [
    { method: "GET", url: "/" },
    { method: "GET", url: "/a/b?c=d&e=%20", headers: [["a", "1"], ["b", "2"], ["a", "3"], ["cookie", "x=1; y=2"]] },
    { method: "DELETE", url: "/", parts: [] },
    { method: "POST", url: "/", parts: ["{\"a\":", "[1]}"], headers: [["content-type", "application/json"]] },
    { method: "PUT", url: "/", parts: [new Uint8Array([0xef, 0xbb, 0xbf, 0x31]), new Uint8Array([0xe4])] },
    {
      method: "POST",
      url: "/",
      parts: ["a=b&c=%C3%A4"],
      headers: [["content-type", "application/x-www-form-urlencoded"]]
    }
  ]

  it("matches a native request for any sequence of operations", async () => {
    for (let seed = 0; seed < 3000; seed++) {
      const { pair } = requests(asked[seed % asked.length] ?? { method: "GET", url: "/" })
      await compare(pair, ofRequest, seed)
    }
  })

  it("normalizes its URL", () => {
    const urls = [
      "//a",
      "/a//b/",
      "/a/../b",
      "/a/./b",
      "/a/%2e%2E/b",
      "/%2e/b",
      "/.well-known/a",
      "/a.b..c/d.",
      "/ä b",
      "/a?b=../c",
      "/a?b='c'",
      "/a?b=\"c\"",
      "/a?b=c?d/e",
      "/a\\b",
      "/a|b^c`d",
      "/{a}<b>",
      "/a;b=1,2:3@4+5~6",
      "/%",
      "/%zz?%zz",
      "/a?",
      "/?"
    ]
    for (const url of urls) {
      const { pair: [light, real] } = requests({ method: "GET", url })
      assert.strictEqual(light.url, real.url)
    }
  })

  it("fails body reads when the call is aborted", async () => {
    for (const read of ["text", "json", "bytes", "arrayBuffer", "blob"] as const) {
      const stream = Mux.makeNullStream()
      const head = { callId: "c", method: "POST", url: "/", headers: "", timeoutMs: 60_000, depth: 0 }
      const request = LazyRequest.make(new Call(stream, head))
      const { signal } = request
      const copy = new Request(request.url, { signal })
      const reading = outcome(() => reads[read](request))
      stream.onData?.(Buffer.from("x"))
      stream.onCancel?.()
      assert.strictEqual(await reading, "AbortError: the call was aborted")
      assert.isTrue(signal.aborted && copy.signal.aborted)
      assert.strictEqual(request.signal, signal)
      assert.strictEqual(await outcome(() => request.text()), "TypeError: Body is unusable: Body has already been read")
    }
  })

  it("works with methods borrowed from the prototype", () => {
    const { pair: [light] } = requests({ method: "GET", url: "/a" })
    assert.strictEqual(Reflect.get(Request.prototype, "url", light), `${origin}/a`)
    assert.throws(() => Reflect.get(Request.prototype, "url", {}), TypeError)
    assert.strictEqual(Request.prototype.clone.call(light).url, `${origin}/a`)
    assert.deepStrictEqual([Request.name, Request.length], [usual.Request.name, usual.Request.length])
  })
})

const construct = (Class: typeof Response, values: ReadonlyArray<unknown>): Response => Reflect.construct(Class, values)

const json = (values: ReadonlyArray<unknown>): Response =>
  Reflect.apply(Reflect.get(Response, "json"), Response, values)

const realJson = (values: ReadonlyArray<unknown>): Response => Reflect.apply(usualJson?.value, usual.Response, values)

describe("LazyResponse", () => {
  const inits: ReadonlyArray<unknown> = [
    undefined,
    null,
    {},
    { status: 201 },
    { status: "404" },
    { status: 204 },
    { status: 304 },
    { status: 599, statusText: "Odd" },
    ...[0, 100, 101, 199, 600, 1000, 200.5, NaN, -1, null].map((status) => ({ status })),
    { statusText: "line\nbreak" },
    { headers: null },
    { headers: undefined },
    { headers: { b: "2", A: "1" } },
    { headers: { a: "1", A: "2" } },
    { headers: { "content-type": "text/html" } },
    { headers: { "Content-Type": "text/html", "content-length": "3" } },
    { headers: { a: " spaced\t" } },
    { headers: { a: "" } },
    { headers: { a: "ä" } },
    { headers: { a: "€" } },
    { headers: { a: "1\r\nb: 2" } },
    { headers: { a: "\0" } },
    { headers: { "a b": "1" } },
    { headers: { "": "1" } },
    { headers: { a: 1, b: undefined } },
    { headers: { [Symbol("a")]: "1" } },
    { headers: [["a", "1"], ["a", "2"], ["set-cookie", "x"], ["set-cookie", "y"]] },
    { headers: [["a"]] },
    { headers: new Headers({ B: "2", a: "1" }) },
    { headers: new usual.Headers({ B: "2", a: "1" }) },
    { statusText: "" },
    new Response(null, { status: 202, headers: { a: "1" } }),
    { headers: "a: 1" },
    { headers: { "set-cookie": "x=1", "x-fn": "hello" } },
    Object.create({ status: 201 }),
    "text"
  ]
  const bodies: ReadonlyArray<unknown> = [
    undefined,
    null,
    "",
    "text",
    "{\"a\":[1]}",
    "ä€😀\ud800",
    1,
    new Uint8Array([104, 105]),
    new URLSearchParams({ a: "b" }),
    Symbol("a")
  ]

  it("matches a native response for any sequence of operations", async () => {
    let seed = 0
    for (const body of bodies) {
      for (const init of inits) {
        for (let again = 0; again < 12; again++) {
          const light = await outcome(() => construct(Response, [body, init]))
          const real = await outcome(() => construct(usual.Response, [body, LazyHeaders.convertOptions(init)]))
          if (light instanceof Response && real instanceof Response) await compare([light, real], ofResponse, seed++)
          else assert.deepStrictEqual(light, real, inspect([body, init]))
        }
      }
    }
    assert.isAbove(seed, 500)
  })
  it("matches the native Response.json", async () => {
    const data = [undefined, null, 1, "ä", { a: [1] }, () => {}, Symbol("a"), 1n, { toJSON: () => undefined }]
    let seed = 0
    for (const value of data) {
      for (const init of inits) {
        const light = await outcome(() => json([value, init]))
        const real = await outcome(() => realJson([value, LazyHeaders.convertOptions(init)]))
        if (light instanceof Response && real instanceof Response) await compare([light, real], ofResponse, seed++)
        else assert.deepStrictEqual(light, real, inspect([value, init]))
      }
    }
    assert.isAbove(seed, 50)
  })

  it("is sent like a native response, and only once", async () => {
    for (const body of bodies) {
      for (const init of inits) {
        const light = await outcome(() => construct(Response, [body, init]))
        const plain = LazyResponse.take(light)
        if (plain === undefined || !(light instanceof Response)) continue
        const real = construct(usual.Response, [body, init])
        const sent = { status: real.status, headers: [...real.headers], text: real.body === null ? undefined : body }
        assert.deepStrictEqual<unknown>(plain, sent, inspect([body, init]))
        assert.strictEqual(light.bodyUsed, body !== null && body !== undefined)
        assert.strictEqual(LazyResponse.take(light) === undefined, light.bodyUsed)
      }
    }
  })

  it("stays on the fast path when middleware copies it and changes its headers", () => {
    const original = new Response("a", { status: 201, headers: new Headers({ "Content-Type": "a/b" }) })
    const copy = new Response(original.body, original)
    copy.headers.set("A", "2")
    const headers = [["a", "2"], ["content-type", "a/b"]] as const
    assert.deepStrictEqual(LazyResponse.take(copy), { status: 201, headers, text: "a" })
    assert.isUndefined(LazyResponse.take(original))
  })

  it("leaves the fast path once it has been cloned, or has a length", () => {
    const response = new Response("a")
    const sized = new Response("a")
    response.clone()
    sized.headers.set("Content-Length", "1")
    assert.isUndefined(LazyResponse.take(sized))
    assert.isUndefined(LazyResponse.take(response))
    assert.isUndefined(LazyResponse.take("text"))
    assert.isUndefined(LazyResponse.take(new (class extends Response {})("a")))
  })
})

describe("LazyHeaders", () => {
  const names = ["a", "A", "b", "X-Key", "x-key", "cookie", "Cookie", "set-cookie", "Set-Cookie", "1", "__proto__"]
  const values = ["1", "2", "x=1; y", "a,\tb", "ä"]
  const oddNames = ["", "a b", "ä", "\u212a", "a\n", 1, undefined, Symbol("a")]
  const oddValues = ["", "", " 1", "1\t", "1\n", "1\r\nb: 2", "\0", "\x01", "€", 1, null, undefined, Symbol("a")]

  /** Each operation is a function of the headers, and of an iterator that was created along with them. */
  type Operation = (headers: Headers, early: Iterator<unknown>) => unknown

  const generate = (seed: number): { readonly init: unknown; readonly operations: ReadonlyArray<Operation> } => {
    const random = Prng.make(seed)
    const pick = <A>(items: ReadonlyArray<A>): A => items[Prng.below(random, items.length)] as A
    const pair = (): [unknown, unknown] => [
      pick<unknown>(Prng.below(random, 20) === 0 ? oddNames : names),
      pick<unknown>(Prng.below(random, 10) === 0 ? oddValues : values)
    ]
    const invoke = (method: keyof Headers, given: ReadonlyArray<unknown>): Operation => (headers) =>
      Reflect.apply(Reflect.get(headers, method), headers, given)
    const common = (): Operation =>
      pick<Operation>([
        ...(["append", "append", "set", "delete", "get", "has"] as const).map((method) => invoke(method, pair())),
        (headers) => [[...headers], [...headers.keys()], headers.values().toArray(), headers.getSetCookie()],
        (headers) => [...new Headers(headers)],
        (headers) => inspect(new Headers(headers)),
        (headers) => inspect(new Request(origin, { headers }).headers),
        (headers) => inspect(new Response(new Uint8Array(), { headers }).headers),
        (headers) => [Object.prototype.toString.call(headers.entries()), headers instanceof usual.Headers],
        (_, early) => early.next(),
        (headers) => {
          const visited: Array<unknown> = []
          headers.forEach(function(this: unknown, value, name, owner) {
            visited.push(value, name, owner === headers, this === globalThis)
            headers.delete("b")
          })
          return visited
        }
      ])
    const rare = (): Operation =>
      pick<Operation>([
        invoke(pick(["append", "set", "delete", "get", "has", "forEach"]), pair().slice(0, Prng.below(random, 2))),
        (headers) => inspect(headers),
        (headers) => structuredClone(headers)
      ])
    const pairs = Array.from({ length: Prng.below(random, 5) }, pair)
    return {
      init: pick<unknown>([undefined, pairs, pairs, Object.fromEntries(pairs), pick([null, "a", [["a"]], ["ab"]])]),
      operations: Array.from({ length: 12 }, () => Prng.below(random, 15) === 0 ? rare() : common())
    }
  }

  const record = (Class: typeof Headers, seed: number): Promise<unknown> =>
    outcome(async () => {
      const { init, operations } = generate(seed)
      const headers: Headers = Reflect.construct(Class, [init])
      const early = headers.entries()
      const outcomes: Array<unknown> = []
      for (const operation of operations) outcomes.push(await outcome(() => operation(headers, early)))
      return [outcomes, inspect(headers)]
    })

  it("matches native headers for any sequence of operations", async () => {
    for (let seed = 0; seed < 5000; seed++) {
      assert.deepStrictEqual(await record(Headers, seed), await record(usual.Headers, seed), `seed ${seed}`)
    }
  })

  it("lets native headers keep the order and case of their names in a copy", () => {
    const headers = new usual.Headers({ "X-Key": "1", A: "2" })
    assert.strictEqual(inspect(new Headers(headers)), "Headers { 'X-Key': '1', A: '2' }")
  })
})
