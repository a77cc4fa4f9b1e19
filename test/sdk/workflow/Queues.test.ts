import { describe, expect, it } from "@effect/vitest"
import type { Message, MessageBatch, Queue } from "../../../src/sdk/workflow/plain/index.ts"
import * as TestFunctions from "../../../src/testing/TestFunctions.ts"
import { pause } from "./PlainWorld.ts"

const start = async (
  send: (queue: Queue) => Promise<unknown>,
  handle: (message: Message, batch: MessageBatch) => unknown,
  consumers: object = { mail: {} }
) => {
  const seen: Array<string> = []
  const fetch = (_: Request, env: { MAIL: Queue }) =>
    send(env.MAIL).then(() => new Response("sent"), (error) => new Response(error.message))
  const queue = (batch: MessageBatch) =>
    Promise.all(batch.messages.map(async (message) => {
      seen.push(
        `${batch.queue} ${message.attempts} at ${Math.round((functions.now() - message.timestamp.getTime()) / 60_000)}`
      )
      await handle(message, batch)
    }))
  const functions: TestFunctions.Harness = await TestFunctions.start(
    {
      web: { handler: { fetch }, queues: { producers: { MAIL: { queue: "mail", function: "mailer" } } } },
      mailer: { handler: { queue }, queues: { consumers } as never }
    },
    { silent: true }
  )
  const answer = await (await functions.fetch("web")).text()
  await functions.advance("1 day")
  return { ...functions, answer, seen }
}

const fail = () => Promise.reject(new Error("down"))

describe("a queue", () => {
  it("delivers a batch with its delays and types", async () => {
    const bodies: Array<unknown> = []
    await using world = await start(
      (queue) =>
        queue.sendBatch([{ body: new Date(0) }, { body: new Date(0), contentType: "v8", delaySeconds: 600 }], {
          delaySeconds: 60
        }),
      ({ body }) => bodies.push(body)
    )
    expect([world.seen, bodies]).toEqual([["mail 1 at 1", "mail 1 at 10"], ["1970-01-01T00:00:00.000Z", new Date(0)]])
    expect((await world.fetch("mailer")).status).toBe(404)
  })

  it("retries after the delay that the handler asks for", async () => {
    await using world = await start(
      (queue) => queue.send(1),
      (message) => message.attempts < 3 && message.retry({ delaySeconds: 300 })
    )
    expect(world.seen).toEqual(["mail 1 at 0", "mail 2 at 5", "mail 3 at 10"])
  })

  it("keeps an acknowledgment if the handler then throws", async () => {
    await using world = await start((queue) => queue.send(1), (message) => Promise.try(() => message.ack()).then(fail))
    expect(world.seen).toEqual(["mail 1 at 0"])
  })

  it("moves a message without retries to the dead-letter queue", async () => {
    const consumers = { mail: { retries: 1, retryDelaySeconds: 60, deadLetterQueue: "dead" }, dead: {} }
    await using world = await start((queue) => queue.send(1), (_, batch) => batch.queue === "mail" && fail(), consumers)
    expect(world.seen).toEqual(["mail 1 at 0", "mail 2 at 1", "dead 1 at 1"])
  })

  it("counts the attempts that time out", async () => {
    const consumers = { mail: { retries: 1, deadLetterQueue: "dead" }, dead: {} }
    await using world = await start(
      (queue) => queue.send(1),
      (_, batch) => batch.queue === "mail" && pause(86_400_000),
      consumers
    )
    expect(world.seen).toEqual(["mail 1 at 0", "mail 2 at 21", "dead 1 at 42"])
  })

  it("otherwise keeps it as a dead job", async () => {
    await using world = await start((queue) => queue.send(1), fail)
    expect(world.seen).toHaveLength(4)
    expect(world.jobs().at(-1)).toMatchObject({ state: "dead", error: "Error: down" })
  })

  it("refuses dead-letter queues that form a circle", async () => {
    const consumers = { mail: { deadLetterQueue: "dead" }, dead: { deadLetterQueue: "mail" } }
    await expect(start((queue) => queue.send(1), fail, consumers)).rejects.toThrow("return to it")
  })

  it("refuses a transaction", async () => {
    await using world = await start((queue) => queue.send(1, Object.create({ put: fail })), () => {})
    expect([world.answer, world.seen]).toEqual([expect.stringContaining("cannot join a transaction"), []])
  })

  it("sends nothing of a batch with an invalid message", async () => {
    await using world = await start((queue) => queue.sendBatch([{ body: 1 }, { body: 2, delaySeconds: -1 }]), () => {})
    expect([world.answer, world.seen]).toEqual([expect.stringContaining("delaySeconds must be"), []])
  })
})
