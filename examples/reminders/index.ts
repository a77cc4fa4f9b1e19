import { Effect, Layer, Option, Schema } from "effect"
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
