/** Parses the event handler settings: --on, --event-handler and --handler-timeout. PURE. */
import * as Duration from "effect/Duration"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Events from "../hooks/Events.ts"
import type * as Handler from "../hooks/Handler.ts"
import * as DurationText from "../os/DurationText.ts"

export const settings = {
  on: {
    flag: "on",
    env: "SHOAL_ON",
    metavar: "EVENT=COMMAND",
    description:
      "Command to run on an event or query, such as member-failed=./alert.sh or query:load=uptime; repeatable",
    repeated: true,
    lines: true
  },
  eventHandler: {
    flag: "event-handler",
    env: "SHOAL_EVENT_HANDLER",
    metavar: "[EVENT=]SCRIPT",
    description: "Serf-compatible event handler script; repeatable",
    repeated: true,
    lines: true
  },
  handlerTimeout: {
    flag: "handler-timeout",
    env: "SHOAL_HANDLER_TIMEOUT",
    metavar: "DURATION",
    description: "Timeout for event handlers",
    default: "1m"
  }
} as const

interface RawValue {
  readonly text: string
  readonly from: string
}

const maxHandlers = 32
const defaultTimeout = Duration.minutes(1)
const maxTimeout = Duration.days(1)
const maxNameBytes = 64

const known = `${Events.names.join(", ")}, user[:NAME], query[:NAME] or *`

export const resolve = (
  given: (key: keyof typeof settings) => ReadonlyArray<RawValue>
): Result.Result<Handler.Settings | undefined, string> =>
  Result.gen(function*() {
    const on = given("on").filter(({ text }) => text !== "")
    const serf = given("eventHandler").filter(({ text }) => text !== "")
    const limitMs = yield* parseTimeout(given("handlerTimeout").at(-1))
    const from = [...on, ...serf][maxHandlers]?.from
    if (from !== undefined) return yield* Result.fail(`${from}: at most ${maxHandlers} event handlers are allowed`)
    const handlers = yield* Result.all([
      ...on.map((one) => handler(one, "shoal")),
      ...serf.map((one) => handler(one, "serf"))
    ])
    return handlers.length === 0 ? undefined : { handlers, limitMs }
  })

const parseTimeout = (given: RawValue | undefined): Result.Result<number, string> => {
  if (given === undefined) return Result.succeed(Duration.toMillis(defaultTimeout))
  const duration = DurationText.parse(given.text)
  return Option.isSome(duration) && Duration.isLessThanOrEqualTo(duration.value, maxTimeout)
    ? Result.succeed(Duration.toMillis(duration.value))
    : Result.fail(`${given.from}: "${given.text}" must be a duration of at most 24 hours, such as 30s or 10m`)
}

/** Parses `EVENT[,EVENT]=COMMAND`. A Serf-style handler that lists no events runs for every event. */
const handler = ({ from, text }: RawValue, form: Handler.Handler["form"]): Result.Result<Handler.Handler, string> => {
  const at = text.indexOf("=")
  if (at === -1 && form === "serf") return handler({ from, text: `*=${text}` }, form)
  const command = text.slice(at + 1).trim()
  if (at < 1 || command === "") {
    return Result.fail(`${from}: "${text}" is not EVENT=COMMAND, such as member-failed=./alert.sh`)
  }
  const events = new Set<Events.Name>()
  const messages = new Set<string>()
  const queries = new Set<string>()
  const filters = text.slice(0, at).split(",").map((part) => part.trim())
  if (form === "serf" && filters.includes("*")) filters.push("user", "query")
  for (const filter of filters) {
    const event = Events.names.find((one) => one === filter)
    const [, type, name = ""] = /^(user|query)(?::(.+))?$/s.exec(filter) ?? []
    if (event !== undefined) events.add(event)
    else if (filter === "*") Events.names.forEach((one) => events.add(one))
    else if (type === undefined) return Result.fail(`${from}: unknown event "${filter}"; use ${known}`)
    else if (new TextEncoder().encode(name).length > maxNameBytes) {
      return Result.fail(`${from}: the name in "${filter}" exceeds ${maxNameBytes} bytes`)
    } else (type === "user" ? messages : queries).add(name)
  }
  const parsed = { events: [...events], messages: [...messages], command, form }
  return Result.succeed(queries.size === 0 ? parsed : { ...parsed, queries: [...queries] })
}
