import { describe, expect, it } from "@effect/vitest"
import { NonRetryableError, type WorkflowRollback, type WorkflowStep } from "../../../src/sdk/workflow/plain/index.ts"
import { pause, start } from "./PlainWorld.ts"

const minute = 60_000
const once = { retries: { limit: 0 } }
const failing = (message: string) => () => Promise.reject(new RangeError(message))

describe("a plain workflow", () => {
  it("runs each step once, and keeps its values through a restart", async () => {
    const made = {
      date: new Date(5),
      map: new Map([[1, 2n]]),
      bytes: new Uint8Array([7]),
      gap: undefined,
      error: new RangeError("no", { cause: 1 })
    }
    await using world = await start(async (step, { mark, payload }) => {
      const value = await step.do("make", () => mark("make", made))
      await step.sleep("wait", "30 days")
      return { value, payload }
    })
    await world.create("a", { since: new Date(7) })
    await world.advance("29 days")
    await world.restart("app")
    expect(await world.status()).toMatchObject({ status: "waiting" })
    await world.advance("2 days")
    expect(await world.status()).toEqual({
      status: "complete",
      output: { value: made, payload: { since: new Date(7) } }
    })
    expect(world.marks).toEqual(["make"])
  })

  it("stores only a Buffer's own bytes", async () => {
    await using world = await start(async (step) => {
      const { buffer } = await step.do("read", () => Buffer.from("secret hi").subarray(7))
      return Buffer.from(buffer).toString()
    })
    await world.create()
    await world.advance(minute)
    expect((await world.status()).output).toBe("hi")
  })

  it("stores parsed JSON that has the key __proto__", async () => {
    const text = `{"__proto__":{"a":1},"b":2}`
    await using world = await start(async (step) => JSON.stringify(await step.do("parse", () => JSON.parse(text))))
    await world.create()
    await world.advance(minute)
    expect((await world.status()).output).toBe(text)
  })

  it("retries a step five times with a doubling delay, and then fails with its error", async () => {
    await using world = await start((step) => step.do("bad", failing("boom")))
    await world.create()
    await world.advance("1 hour")
    const times = world.logs().filter(({ text }) => text.includes("failed in attempt")).map(({ at }) => at)
    expect(times.slice(1).map((time, at) => Math.round((time - (times[at] ?? 0)) / 10_000))).toEqual([1, 2, 4, 8, 16])
    expect(await world.status()).toMatchObject({ status: "errored", error: { name: "RangeError", message: "boom" } })
  })

  it("does not retry a NonRetryableError, or a result that it cannot store", async () => {
    await using world = await start(async (step, { mark }) => {
      const refusal = await step.do("refuse", () => mark("refuse", Promise.reject(new NonRetryableError("no"))))
        .catch((error) => error)
      mark(`caught ${refusal instanceof NonRetryableError}`)
      await step.do("symbol", () => mark("symbol", Symbol("no")))
    })
    await world.create()
    await world.advance("1 hour")
    expect(world.marks).toEqual(["refuse", "caught true", "symbol"])
    expect((await world.status()).error?.message).toContain("cannot store the result of the step symbol")
  })

  it("gives a step ten minutes, wherever in its job it begins", async () => {
    await using world = await start(async (step, { mark }) => {
      for (const ms of [5 * minute, 5 * minute, 10 * minute - 1000, 10 * minute - 1000]) {
        await step.do("long", once, () => mark("long", pause(ms)))
      }
    })
    await world.create()
    await world.advance("1 hour")
    expect([(await world.status()).status, world.marks.length]).toEqual(["complete", 4])
  })

  it("aborts a step that has timed out, and lets it stop before its retry", async () => {
    await using world = await start((step, { mark }) =>
      step.do("slow", { timeout: 1000, retries: { limit: 1, delay: 0 } }, async ({ attempt, signal }) => {
        mark(`begin ${attempt}`)
        await pause(attempt === 1 ? 5000 : 0)
        mark(`end ${attempt} ${signal.aborted}`)
      })
    )
    await world.create()
    await world.advance(minute)
    expect(world.marks).toEqual(["begin 1", "end 1 true", "begin 2", "end 2 false"])
  })

  it("never overlaps a step with itself, whichever write fails", async () => {
    for (let at = 1, isReached = true; isReached; at++) {
      const running = new Set<string>()
      const work = (step: WorkflowStep, name: string, ms: number) =>
        step.do(name, once, async () => {
          if (running.has(name)) throw new Error(`${name} overlaps`)
          running.add(name)
          await pause(ms).finally(() => running.delete(name))
        })
      await using world = await start((step) =>
        Promise.all([work(step, "long", 5 * minute), work(step, "short", 1000)])
      )
      await world.create()
      const fault = world.failStep(at, { once: true })
      await world.advance("1 hour")
      isReached = fault.isReached
      world.restoreStore()
      expect((await world.status()).status, `write ${at}`).toBe("complete")
    }
  })

  it("fails a step that keeps stopping its instance, but not its neighbors", async () => {
    await using world = await start((step, { instanceId: id, mark }) =>
      step.do("work", once, () => mark(id, pause(15_000)))
    )
    for (const id of ["b", "c", "a"]) await world.create(id)
    let stops = 0
    for (let seconds = 0; seconds < 1200; seconds++) {
      await world.advance(1000)
      if (!world.marks.splice(0).includes("a")) continue
      stops++
      await world.restart("app")
    }
    expect([stops, (await world.status()).error?.name]).toEqual([10, "InstanceStoppedError"])
    for (const id of ["b", "c"]) {
      expect(await world.call(async (env) => (await env.FLOW.get(id)).status())).toMatchObject({ status: "complete" })
    }
  })

  it("reaches a step behind a plain timer, even if its instance stops", async () => {
    await using world = await start((step, { mark }) =>
      Promise.race([
        step.sleep("long", "1 day"),
        pause(20_000).then(() => step.do("late", () => mark("late", "late")))
      ])
    )
    await world.create()
    await world.advance(minute)
    expect([await world.status(), world.marks]).toEqual([{ status: "complete", output: "late" }, ["late"]])
  })

  it("runs rollbacks in reverse, including that of the step that failed", async () => {
    await using world = await start(async (step, { mark }) => {
      const undo: WorkflowRollback<unknown> = {
        rollback: ({ error, output, stepName }) => mark(`${stepName} ${JSON.stringify(output)} ${error.message}`)
      }
      await step.do("a", () => 1, undo)
      await step.sleep("replay", "1 day")
      await step.do("b", once, failing("boom"), undo)
    })
    await world.create()
    await world.advance("2 days")
    expect(world.marks).toEqual(["b undefined boom", "a 1 boom"])
  })

  it("lets a step use steps", async () => {
    await using world = await start((step, { mark }) =>
      step.do("outer", async () => await step.do("inner", () => mark("inner", 1)) + await step.do("inner", () => 2))
    )
    await world.create()
    await world.advance(minute)
    expect([await world.status(), world.marks]).toEqual([{ status: "complete", output: 3 }, ["inner"]])
  })
})

describe("waitForEvent", () => {
  const next = (step: WorkflowStep) => step.waitForEvent("next", { type: "n" })

  it("takes events in order, including those that came early", async () => {
    await using world = await start(async (step) => {
      await step.sleep("first", "1 hour")
      return [(await next(step)).payload, (await next(step)).payload, (await next(step)).payload]
    })
    await world.create()
    for (const payload of [1, 2]) await world.use((instance) => instance.sendEvent({ type: "n", payload }))
    await world.advance("2 hours")
    await world.use((instance) => instance.sendEvent({ type: "n", payload: 3 }))
    await world.advance(minute)
    expect((await world.status()).output).toEqual([1, 2, 3])
  })

  it.each([
    ["directly", (step: WorkflowStep) => next(step)],
    ["behind then", (step: WorkflowStep) => next(step).then(({ payload }) => payload)]
  ])("leaves the next event alone after it has lost a race, %s", async (_, wait) => {
    await using world = await start(async (step) => {
      await Promise.race([wait(step), step.sleep("remind", "1 hour")])
      await step.sleep("between", "1 hour")
      return (await next(step)).payload
    })
    await world.create()
    await world.advance(90 * minute)
    await world.use((instance) => instance.sendEvent({ type: "n", payload: "yes" }))
    await world.advance("1 hour")
    expect((await world.status()).output).toBe("yes")
  })

  it("still takes its event if it is awaited after a race", async () => {
    await using world = await start(async (step) => {
      const approval = next(step)
      await Promise.race([approval, step.sleep("remind", "1 hour")])
      return (await approval).payload
    })
    await world.create()
    await world.advance("2 hours")
    await world.use((instance) => instance.sendEvent({ type: "n", payload: "yes" }))
    await world.advance(minute)
    expect((await world.status()).output).toBe("yes")
  })
})

describe("a workflow's binding", () => {
  it("lets one of two concurrent calls create an ID", async () => {
    await using world = await start((step, { mark }) => step.do("once", () => mark("once")))
    const results = await world.call((env) => Promise.allSettled([1, 2].map(() => env.FLOW.create({ id: "a" }))))
    await world.advance(minute)
    expect([results.map(({ status }) => status).sort(), world.marks]).toEqual([["fulfilled", "rejected"], ["once"]])
  })

  it("pauses, resumes, restarts and terminates", async () => {
    await using world = await start(async (step, { mark }) => {
      await step.do("a", () => pause(minute).then(() => mark("a")), { rollback: () => mark("undo a") })
      await step.do("b", () => mark("b"))
      await step.sleep("long", "1 year")
    })
    const after = async (action: Parameters<typeof world.use>[0]) => {
      await world.use(action)
      await world.advance(5 * minute)
      return [(await world.status()).status, ...world.marks.splice(0)]
    }
    await world.create()
    await world.advance(1000)
    expect(await after((instance) => instance.pause())).toEqual(["paused", "a"])
    expect(await after((instance) => instance.resume())).toEqual(["waiting", "b"])
    expect(await after((instance) => instance.terminate())).toEqual(["terminated"])
    expect(await after((instance) => instance.restart())).toEqual(["waiting", "a", "b"])
    expect(await after((instance) => instance.terminate({ rollback: true }))).toEqual(["terminated", "undo a"])
  })

  it("starts in a transaction exactly if that commits, whichever write fails", async () => {
    for (let at = 1, isReached = true; isReached; at++) {
      for (const applied of [false, true]) {
        await using world = await start((step, { mark }) => step.do("ship", () => mark("ship")), { store: "DB" })
        const fault = world.failStep(at, { applied, once: true })
        await world.call((env) =>
          env.DB.transaction(async (tx) => {
            tx.put("order", "1")
            await env.FLOW.create({ id: "a" }, tx)
          }).catch(() => {})
        )
        isReached = fault.isReached
        world.restoreStore()
        await world.restart("app")
        await world.advance("1 day")
        expect(world.marks, `write ${at}`).toEqual(await world.kv("DB").get("order") === null ? [] : ["ship"])
      }
    }
  })

  it("does not start in a transaction that throws, and refuses another store's", async () => {
    await using world = await start((step, { mark }) => step.do("ship", () => mark("ship")), { store: "DB" })
    const create = (store: "DB" | "OTHER") =>
      world.call((env) => env[store].transaction((tx) => env.FLOW.create({ id: "a" }, tx).then(failing("no stock"))))
    await expect(create("DB")).rejects.toThrow("no stock")
    await expect(create("OTHER")).rejects.toThrow("store")
    await world.advance("1 day")
    expect([world.marks, world.jobs().filter(({ state }) => state !== "succeeded")]).toEqual([[], []])
  })

  it.each([[true, ["a", "b"]], [false, []]])(
    "starts a batch in a transaction that commits: %s",
    async (commits, started) => {
      await using world = await start((step, { instanceId, mark }) => step.do("ship", () => mark(instanceId)), {
        store: "DB"
      })
      await world.call((env) =>
        env.DB.transaction(async (tx) => {
          await env.FLOW.createBatch([{ id: "a" }, { id: "b" }, { id: "a" }], tx)
          if (!commits) throw new Error("no stock")
        }).catch(() => {})
      )
      await world.advance("1 day")
      expect(world.marks.sort()).toEqual(started)
    }
  )

  it("starts in a slow transaction without making it run again", async () => {
    await using world = await start((step, { mark }) => step.do("ship", () => mark("ship")), { store: "DB" })
    await world.call((env) =>
      env.DB.transaction(async (tx) => {
        world.marks.push("run")
        await env.FLOW.create({ id: "a" }, tx)
        await pause(25_000)
      })
    )
    await world.advance(minute)
    expect(world.marks).toEqual(["run", "ship"])
  })

  it("works in another function", async () => {
    await using world = await start(async (step) => (await step.waitForEvent("next", { type: "n" })).payload)
    await world.call(async (env) => (await env.FLOW.create({ id: "a" })).sendEvent({ type: "n", payload: 7 }), "other")
    await world.advance(minute)
    expect(await world.status()).toEqual({ status: "complete", output: 7 })
  })
})
