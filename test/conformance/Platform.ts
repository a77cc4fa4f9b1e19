/** What the functions in `platform` must do, both under `TestFunctions` and on a node. */
import { expect, it } from "@effect/vitest"
import * as Path from "node:path"
import { cases } from "./platform/plain/cases.ts"

export const project = Path.join(import.meta.dirname, "platform")

export interface Target {
  readonly fetch: (path: string, init?: RequestInit) => Promise<Response>
  readonly enqueue: (name: string, body: string) => Promise<string>
  readonly job: (id: string) => Promise<object | undefined>
  readonly logs: (callId: string) => Promise<ReadonlyArray<{ readonly level: string; readonly text: string }>>
  readonly restart: (name: string) => Promise<unknown>
  readonly sleep: (ms: number) => Promise<void>
}

export const rpc = (tag: string): string =>
  `${JSON.stringify({ _tag: "Request", id: "1", tag, payload: null, headers: [] })}\n`

export const suite = ({ enqueue, fetch: send, job, logs, restart, sleep }: Target): void => {
  // A busy node may repeat a GET request.
  const fetch: Target["fetch"] = (path, init) => send(path, { method: "POST", ...init })
  const json = async <A = string>(path: string, init?: RequestInit) => await (await fetch(path, init)).json() as A
  const eventually = <A>(read: () => Promise<A>) => expect.poll(() => sleep(300).then(read), { interval: 1 })
  const logged = ({ headers }: Response) => eventually(() => logs(headers.get("x-call-id") ?? ""))
  const line = (level: string, text: RegExp) => ({ level, text: expect.stringMatching(text) })
  const dead = (attempts: number, error: RegExp) => ({ state: "dead", attempts, error: expect.stringMatching(error) })
  const traceparent = `00-${"a".repeat(32)}-${"b".repeat(16)}-01`

  it("logs each defect once, with its stack, span and trace", async () => {
    for (let round = 0; round < 2; round++) {
      const response = await fetch("shop/die", { headers: { traceparent } })
      expect([response.status, await response.text()]).toEqual([500, ""])
      await logged(response).toMatchObject([line("error", /a{32}.*no mail server.*index\.ts:\d+.*sendMail/s)])
    }
    const thrown = await fetch("plain")
    expect(await thrown.json()).toMatchObject({ reason: "handler-error" })
    await logged(thrown).toMatchObject([line("error", /no such route/)])
  })

  it("keeps the level of a log entry", async () => {
    await logged(await fetch("shop/log")).toMatchObject([line("warn", /stock is low/), line("error", /card declined/)])
  })

  it("continues a trace without a gap, and stops a loop of calls", async () => {
    expect(await json("shop/nested", { headers: { traceparent } })).toBe(traceparent)
    expect(await json("plain/loop")).toMatchObject({ reason: "loop" })
  })

  it("retries a failed job, until its last attempt", async () => {
    const recovers = await json("shop/flaky/2")
    const fails = await json("shop/flaky/3")
    await eventually(() => job(recovers)).toMatchObject({ state: "succeeded", attempts: 3 })
    await eventually(() => job(fails)).toMatchObject(dead(3, /^TimeoutError: not yet$/))
    await eventually(() => logs(fails)).toContainEqual(expect.objectContaining(line("error", /not yet/)))
    expect([await json(`shop/count/${recovers}`), await json(`shop/count/${fails}`)]).toEqual([7, null])
  })

  it("stores the exception of a job that a handler or a route has run", async () => {
    const thrown = await enqueue("plain", "")
    const { id: died } = await sendJob("shop", "", { path: "/die" })
    await eventually(() => job(thrown)).toMatchObject({ error: expect.stringMatching(/^Error: no such route[^\n]*$/) })
    await eventually(() => job(died)).toMatchObject(dead(3, /^Error: no mail server$/))
  })

  it("says why a job cannot run", async () => {
    const old = await json("shop/old")
    const unknown = await json("shop/unknown")
    await eventually(() => job(old)).toMatchObject(dead(1, /does not match its schema.*"at"/))
    await eventually(() => job(unknown)).toMatchObject(dead(3, /has no handler/))
  })

  it("does not let a visitor run a job's handler", async () => {
    const init = { method: "POST", body: "{}", headers: { "x-shoal-attempt": "1" } }
    expect((await fetch("shop/.shoal/jobs/flaky", init)).status).toBe(404)
  })

  it("queues one job for an idempotency key, and does not retry a 4xx status", async () => {
    const [first, second] = await json<[string, string]>("plain/twice")
    expect(second).toBe(first)
    await eventually(() => job(first)).toMatchObject(dead(1, /410, which is not retried$/))
  })

  const sendJob = (name: string, body: unknown, options: object) =>
    json<{ id: string; state: string }>("plain/enqueue", { body: JSON.stringify({ name, body, options }) })
  const cancel = (name: string, id: string) => json("plain/cancel", { body: JSON.stringify([name, id]) })
  const flaky = (failures: number) => ({ failures, at: new Date(7) })

  it("sends a typed job from a plain handler, and lists the jobs for one that has a path", async () => {
    const [first, second] = await Promise.all(
      [1, 2].map(() => sendJob("shop", flaky(0), { job: "flaky", idempotencyKey: null }))
    )
    for (const sent of [first, second]) await eventually(() => json(`shop/count/${sent?.id}`)).toBe(7)
    expect(first?.id).not.toBe(second?.id)

    const { id } = await sendJob("shop", flaky(0), { path: "/paid" })
    await eventually(() => job(id)).toMatchObject(dead(1, /job: NAME.*flaky/))
  })

  it("frees a dead job's key for a new job, and keeps the key of one that has succeeded", async () => {
    const send = (failures: number) => sendJob("shop", flaky(failures), { job: "flaky", idempotencyKey: "event" })
    const { id } = await send(9)
    await eventually(() => job(id)).toMatchObject({ state: "dead" })

    expect(await send(0)).toEqual({ id, state: "new" })
    await eventually(() => job(id)).toMatchObject({ state: "succeeded", attempts: 1 })
    expect(await send(9)).toEqual({ id, state: "succeeded" })
  })

  it("cancels a job, but not under another function's name", async () => {
    const { id } = await sendJob("shop", flaky(0), { job: "flaky", delay: "7 days" })
    expect([await cancel("plain", id), await cancel("shop", id), await cancel("shop", id)])
      .toEqual([null, "waiting", "cancelled"])
    expect(await job(id)).toMatchObject({ state: "cancelled", attempts: 0 })

    const typed = await json<{ id: string }>("shop/reconsider")
    expect(typed).toMatchObject({ state: "waiting" })
    const again = () => sendJob("shop", flaky(0), { job: "flaky", idempotencyKey: "✓ 7", delay: "1 day" })
    expect([await again(), await again()]).toEqual([{ id: typed.id, state: "new" }, { id: typed.id, state: "waiting" }])
    await cancel("shop", typed.id)
  })

  const receivedBy = async (id: string) => {
    await eventually(() => job(id)).toMatchObject({ state: "succeeded" })
    return json<{ headers: Record<string, string>; body: string }>("plain/recorded", { body: id })
  }

  it("enqueues a job with a request's headers, except those of its connection and its old body", async () => {
    const stale = { "content-encoding": "gzip", "content-digest": "sha-256=:AAAA:", "x-shoal-schedule": "* * * * *" }
    const transport = { "Connection": "X-Hop", "x-hop": "1", "Expect": "100-continue", "Transfer-Encoding": "chunked" }
    const kept = { "x-event": "push", "origin": "https://shop.test", "sec-fetch-site": "cross-site" }

    for (const added of [{}, { ...stale, ...transport, "host": "shop.test", "x-shoal-attempt": "7", ...kept }]) {
      const sent = { "content-type": "application/x-www-form-urlencoded", "x-event": "push" }
      const id = await json("plain/forward", { headers: sent, body: JSON.stringify({ added, body: { to: "é" } }) })
      const { body, headers } = await receivedBy(id)

      expect(body).toBe(`{"to":"é"}`)
      expect(headers).toMatchObject({
        "content-length": "11",
        "content-type": "application/json",
        "x-event": "push",
        "x-shoal-attempt": "1",
        "host": expect.not.stringContaining("shop.test")
      })
      expect(Object.keys({ ...stale, ...transport }).filter((name) => name.toLowerCase() in headers)).toEqual([])
    }
  })

  it("gives a streamed job its length, and no header of its connection", async () => {
    const { callId } = await json<{ callId: string }>("plain/post", { body: "tea" })
    const { body, headers } = await receivedBy(callId)
    expect([body, headers["content-length"], headers["te"]]).toEqual(["tea", "3", undefined])
  })

  it.each(Object.keys(cases))("%s", async (body) => expect(await json("plain/case", { body })).toBe("passed"))

  it("runs a schedule", () => eventually(() => json("shop/count/ran")).toBe(1))

  it("responds to RPCs with status 200, and logs only defects", async () => {
    const call = (tag: string) => fetch("rpc", { method: "POST", body: rpc(tag) })
    const [id, failed, died] = await Promise.all([call("Id"), call("Fail"), call("Die")])
    expect([failed.status, died.status, died.headers.get("x-shoal-failure")]).toEqual([200, 200, null])
    expect(await id.json()).toMatchObject({ exit: { value: id.headers.get("x-call-id") } })
    await logged(died).toMatchObject([line("error", /no mail server/)])
    await logged(failed).toEqual([])
  })

  it("judges an RPC job by its outcome", async () => {
    const bodies = [rpc("Id"), rpc("Fail"), rpc("Die"), rpc("Absent"), `{"to":"x"}`]
    const ids = await Promise.all(bodies.map((body) => enqueue("rpc", body)))
    await eventually(() => Promise.all(ids.map(job))).toMatchObject([
      { state: "succeeded" },
      { state: "succeeded" },
      dead(2, /^Error: no mail server$/),
      dead(2, /defect/),
      dead(1, /no RPC request/)
    ])
  })

  it("has typed errors, which quote no value", async () => {
    const errors = await json("shop/errors")
    expect(errors).toMatchObject([
      { reason: "not-found" },
      { reason: "bad-request" },
      { code: "unbound" },
      { code: "schema" }
    ])
    expect(JSON.stringify(errors)).not.toContain("hunter2")
  })

  it("applies every concurrent update", async () => {
    expect(await Promise.all([json("shop/contend"), json("shop/contend")])).toEqual([300, 300])
    expect(await json("shop/count/hot")).toBe(1200)
  })

  it("reads, keeps and renews the lifetime of a value of any size", async () => {
    const expected = [[4e9, "m"], "condition-failed", [5e9, "m", true], null, null]
    expect(await json("plain/lifetimes")).toEqual([expected, expected])
    await json("plain/brief")
    await sleep(250)
    expect(await json("plain/brief")).toBe(1)
  })

  it("applies an update at once, however often its key is renewed", async () => {
    expect(await json("plain/renewals", { method: "POST" })).toEqual([[20, 2, 5e9], [20, 100_001, 5e9]])
  })

  it("keeps the wrappers of a binding apart", async () => {
    expect(await json("plain/wrappers")).toEqual(["cart/7", "env/7", "user/7"])
  })

  it("rejects the arguments that a binding does not understand", async () => {
    for (const source of ["env", "opened"]) {
      expect(await json(`plain/misuse/${source}`)).toEqual(["invalid", "invalid", null])
    }
  })

  it("lists keys in pages", async () => {
    expect(await json("plain/list")).toMatchObject([[{ name: "l/a" }, { name: "l/\uffff" }], {
      keys: [{ name: "l/😀" }],
      list_complete: true
    }])
  })

  it("runs finalizers, which can use the store", async () => {
    const before = Number(await json("shop/count/closed"))
    await restart("shop")
    await eventually(async () => Number(await json("shop/count/closed"))).toBeGreaterThan(before)
  })
}
