// Small workflows that run unchanged on Cloudflare's local engine and on Shoal. `mark` counts real side effects.
import { WorkflowEntrypoint } from "cloudflare:workers"
import { NonRetryableError } from "cloudflare:workflows"

const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
const once = { retries: { limit: 0, delay: 10 } }
const failing = (message) => async () => {
  throw new Error(message)
}

const programs = {
  async values(step) {
    const made = { date: new Date(5), map: new Map([[1, 2]]), bytes: new Uint8Array([7]), gap: undefined }
    const value = await step.do("make", async () => made)
    const nothing = await step.do("nothing", async () => {})
    await step.sleep("replay", 1500)
    return [value.date.getTime(), value.map.get(1), value.bytes[0], "gap" in value, nothing === undefined]
  },
  async loop(step, mark) {
    const all = []
    for (let at = 0; at < 3; at++) {
      all.push(
        await step.do("same", async (ctx) => {
          await mark(`turn ${at}`)
          return [at, ctx.step.count]
        })
      )
      await step.sleep("rest", 1200)
    }
    return all
  },
  retries: (step, mark) =>
    step.do("flaky", { retries: { limit: 3, delay: 700, backoff: "linear" } }, async ({ attempt }) => {
      await mark(`try ${attempt}`)
      if (attempt < 3) throw new Error("not yet")
      return attempt
    }),
  async exhausted(step, mark) {
    await step.do("bad", { retries: { limit: 2, delay: 50 } }, async () => {
      await mark("try")
      throw new RangeError("boom")
    })
  },
  async caught(step, mark) {
    const message = await step.do("bad", async () => {
      await mark("try")
      throw new NonRetryableError("no")
    }).catch((error) => error.message)
    await step.sleep("replay", 1500)
    return message.endsWith("no")
  },
  async errorShape(step) {
    const error = await step.do("bad", once, async () => {
      throw new RangeError("boom")
    }).catch((error) => error)
    return [error.name, error.message, error instanceof RangeError]
  },
  timeout: (step, mark) =>
    step.do("slow", { timeout: 1000, retries: { limit: 1, delay: 50 } }, async ({ attempt }) => {
      await mark(`try ${attempt}`)
      await pause(attempt === 1 ? 2500 : 0)
      return attempt
    }),
  parallel: (step, mark) =>
    Promise.all([900, 100, 500].map(async (ms) => {
      await step.do("first", async () => {
        await pause(ms)
        return mark(`first ${ms}`)
      })
      const value = await step.do("second", async () => ms)
      await step.sleep("replay", 2500)
      return value
    })),
  async race(step, mark) {
    const winner = await Promise.race([
      step.do("slow", async () => {
        await pause(1200)
        return "slow"
      }),
      step.do("fast", async () => "fast")
    ])
    await step.sleep("replay", 3500)
    return step.do("use", async () => {
      await mark(winner)
      return winner
    })
  },
  async ticks(step, mark) {
    let isDone = false
    const work = step.do("export", async () => {
      await mark("export")
      await pause(5000)
      return "file"
    }).finally(() => isDone = true)
    while (!isDone) await Promise.race([work, step.sleep("tick", 1500)])
    return work
  },
  async events(step) {
    await step.sleep("let them queue", 2500)
    const all = []
    for (let at = 0; at < 3; at++) all.push((await step.waitForEvent("next", { type: "n", timeout: 20000 })).payload)
    return all
  },
  async eventTimeout(step) {
    return step.waitForEvent("never", { type: "x", timeout: 1500 }).then(() => "event", () => "timed out")
  },
  async eventDuringStep(step, mark) {
    const work = step.do("long", async () => {
      await mark("long")
      await pause(5000)
      return "step"
    })
    const winner = await Promise.race([work, step.waitForEvent("stop", { type: "n" }).then(() => "event")])
    await work
    return winner
  },
  async rollback(step, mark) {
    const undo = (name) => ({
      rollback: async ({ error, output }) => mark(`undo ${name} ${output} ${error.message.endsWith("boom")}`)
    })
    await step.do("a", async () => 1, undo("a"))
    await step.sleep("replay", 1500)
    await step.do("b", async () => 2, undo("b"))
    await step.do("c", once, failing("boom"), undo("c"))
  },
  async rollbackFails(step, mark) {
    await step.do("a", async () => 1, { rollback: async () => mark("undo a") })
    await step.do("b", async () => 2, { rollback: failing("stuck"), rollbackConfig: once })
    throw new Error("boom")
  },
  async cancel(step, mark) {
    await Promise.all([
      step.do("ask", async () => pause(1000), { rollback: async () => mark("undo ask") }).then(() =>
        step.waitForEvent("ok", { type: "ok" })
      ),
      pause(500).then(() => step.do("charge", async () => 1, { rollback: async () => mark("undo charge") }))
    ])
  },
  async terminate(step, mark) {
    await step.do("a", async () => mark("a"), { rollback: async () => mark("undo a") })
    await step.sleep("long", "1 hour")
  },
  async pause(step, mark) {
    await step.do("a", async () => {
      await pause(2500)
      return mark("a")
    })
    await step.do("b", async () => mark("b"))
  },
  restart: (step, mark) => step.do("a", async () => {
    await mark("a")
    return 1
  }),
  async lateBranch(step, mark) {
    await Promise.race([step.sleep("long", "1 hour"), pause(600).then(() => step.do("late", async () => mark("late")))])
  },
  pastSleep: (step) => step.sleepUntil("past", 5).then(() => "returned", () => "threw"),
  unserializable: (step) => step.do("function", async () => ({ value: Symbol("no") }))
}

export class Flow extends WorkflowEntrypoint {
  run({ instanceId, payload }, step) {
    const mark = (text) => this.env.MARKS.put(`${instanceId}/${Date.now()}/${crypto.randomUUID()}`, text)
    return programs[payload.name](step, mark)
  }
}

const drivers = {
  async events(instance) {
    for (const payload of [1, 2, 3]) await instance.sendEvent({ type: "n", payload })
  },
  async eventDuringStep(instance) {
    await pause(2000)
    await instance.sendEvent({ type: "n", payload: 1 })
  },
  async cancel(instance) {
    await pause(4000)
    await instance.terminate({ rollback: true })
  },
  async terminate(instance) {
    await pause(2500)
    await instance.terminate()
  },
  async pause(instance) {
    await pause(1500)
    await instance.pause()
    const seen = [(await instance.status()).status]
    await pause(3500)
    seen.push((await instance.status()).status)
    await instance.resume()
    return seen
  },
  async restart(instance, env) {
    await pause(2500)
    const isRefused = (promise) => promise.then(() => false, () => true)
    const seen = [await isRefused(env.FLOW.create({ id: instance.id })), await isRefused(env.FLOW.get("missing"))]
    seen.push((await env.FLOW.createBatch([{ id: instance.id }, { params: { name: "pastSleep" } }])).length)
    await instance.restart()
    await pause(1000)
    return seen
  }
}

export default {
  async fetch(request, env) {
    const name = new URL(request.url).searchParams.get("name")
    if (name === null) return Response.json(Object.keys(programs))
    const instance = await env.FLOW.create({ id: `${name}-${Date.now()}`, params: { name } })
    const seen = await drivers[name]?.(instance, env)
    let state
    for (let left = 80; left-- > 0 && !/complete|errored|terminated/.test(state?.status); await pause(300)) {
      state = await instance.status()
    }
    const { keys } = await env.MARKS.list({ prefix: `${instance.id}/` })
    const marks = await Promise.all(keys.map(({ name }) => env.MARKS.get(name)))
    return Response.json({
      status: state.status,
      output: state.output ?? null,
      error: state.error?.message,
      marks,
      seen
    })
  }
}
