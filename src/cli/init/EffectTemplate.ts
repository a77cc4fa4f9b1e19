/** The code of `shoal init --template effect`, which is also `examples/reminders`. PURE. */

export const code = `import { Effect, Layer, Option, Schema } from "effect"
import { HttpApi, HttpApiBuilder, HttpApiEndpoint, HttpApiGroup } from "effect/http-api"
import { Functions, Job, KvNamespace } from "shoal"

const Reminder = Schema.Struct({ user: Schema.String, text: Schema.String })

export const Api = HttpApi.make("reminders").add(
  HttpApiGroup.make("reminders").add(
    HttpApiEndpoint.post("add", "/", { payload: Reminder, success: Schema.String }),
    HttpApiEndpoint.get("inbox", "/:user", { params: { user: Schema.String }, success: Schema.Array(Schema.String) })
  )
)

const Inboxes = KvNamespace.make("DATA", Schema.Record(Schema.String, Schema.String), { prefix: "inbox/" })
const Remind = Job.make("remind", { payload: Reminder })

// A visitor's disconnect interrupts a handler, so one that writes opts out.
const add = (reminder: typeof Reminder.Type) => Effect.uninterruptible(Remind.enqueue(reminder, { delay: "1 hour" }))

const routes = HttpApiBuilder.group(Api, "reminders", (handlers) =>
  handlers
    .handle("add", ({ payload }) => Effect.orDie(add(payload)))
    .handle("inbox", ({ params }) =>
      Inboxes.get(params.user).pipe(
        Effect.map(Option.match({ onNone: () => [], onSome: (inbox) => Object.values(inbox) })),
        Effect.orDie
      )))

// A job can run twice, so each reminder is stored under the job's ID.
const remind = Remind.toLayer(({ text, user }, { id }) =>
  Inboxes.update(user, (inbox) => ({ ...Option.getOrNull(inbox), [id]: text }), { timeToLive: "7 days" })
)

export default Functions.run(Layer.mergeAll(Functions.layerApi(Api, routes), remind))
`

export const test = `import { expect, it } from "@effect/vitest"
import { Effect } from "effect"
import { TestClock } from "effect/testing"
import { Functions } from "shoal"
import { TestFunctions } from "shoal/testing"
import settings from "./function.json" with { type: "json" }
import { Api } from "./index.ts"

it.effect("delivers a reminder after an hour, and keeps it for a week", () =>
  Effect.gen(function*() {
    const { reminders } = yield* Functions.client(Api, settings.name)
    const inbox = reminders.inbox({ params: { user: "ada" } })
    yield* reminders.add({ payload: { user: "ada", text: "Tea" } })
    expect(yield* inbox).toEqual([])

    yield* TestClock.adjust("1 hour")
    expect(yield* inbox).toEqual(["Tea"])

    yield* TestClock.adjust("7 days")
    expect(yield* inbox).toEqual([])
  }).pipe(Effect.provide(TestFunctions.layer(import.meta.dirname, { bundle: true }))))
`
