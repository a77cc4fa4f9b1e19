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
    description: "Command to run when an event occurs, such as member-failed=./alert.sh; repeatable",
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

const known = `${Events.names.join(", ")}, user:NAME or *`

export const resolve = (
  given: (key: keyof typeof settings) => ReadonlyArray<RawValue>
): Result.Result<Handler.Settings | undefined, string> =>
  Result.gen(function*() {
    const on = given("on").filter(({ text }) => text !== "")
    const serf = given("eventHandler").filter(({ text }) => text !== "")
    const limitMs = yield* parseTimeout(given("handlerTimeout").at(-1))
    const from = [...on, ...serf][maxHandlers]?.from
    if (from !== undefined) return yield* Result.fail(`${from}: more than ${maxHandlers} event handlers`)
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
    : Result.fail(`${given.from}: "${given.text}" must be a duration of up to a day, such as 30s or 10m`)
}

/** Parses `EVENT[,EVENT]=COMMAND`. A Serf handler may omit the events to run on all of them. */
const handler = ({ from, text }: RawValue, form: Handler.Handler["form"]): Result.Result<Handler.Handler, string> => {
  const at = text.indexOf("=")
  if (at === -1 && form === "serf") return Result.succeed({ events: Events.names, messages: [], command: text, form })
  const command = text.slice(at + 1).trim()
  if (at < 1 || command === "") {
    return Result.fail(`${from}: "${text}" is not EVENT=COMMAND, such as member-failed=./alert.sh`)
  }
  const events = new Set<Events.Name>()
  const messages = new Set<string>()
  for (const part of text.slice(0, at).split(",")) {
    const name = part.trim()
    const event = Events.names.find((one) => one === name)
    if (event !== undefined) events.add(event)
    else if (name === "*") Events.names.forEach((one) => events.add(one))
    else if (isMessage(name)) messages.add(name.slice("user:".length))
    else return Result.fail(`${from}: ${explainUnknownEvent(name)}`)
  }
  return Result.succeed({ events: [...events], messages: [...messages], command, form })
}

const isMessage = (name: string): boolean => {
  const bytes = name.startsWith("user:") ? new TextEncoder().encode(name.slice("user:".length)).length : 0
  return bytes > 0 && bytes <= maxNameBytes
}

const explainUnknownEvent = (name: string): string => {
  if (name === "user" || name === "user:") return `"${name}" requires a message name, such as user:deploy`
  if (/^query(:|$)/.test(name)) return `"${name}": queries are not supported; remove this handler`
  return `unknown event "${name}"; use ${known}`
}
