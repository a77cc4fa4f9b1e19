/** Prints the settings that keep the data or the jobs at which a project's deploy has stopped. */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as KvNames from "../../contract/protocol/KvNames.ts"
import { CommandError } from "../Failure.ts"
import * as Target from "./Target.ts"

const Loss = Schema.Struct({
  from: Schema.String,
  to: Schema.optionalKey(Schema.String),
  binding: Schema.optionalKey(Schema.String),
  namespace: Schema.optionalKey(Schema.String)
})
const decode = Schema.decodeUnknownOption(Schema.Array(Loss))

const describe = (target: Target.Target, { binding, from, namespace, to }: typeof Loss.Type): string => {
  const [former, next] = [from, to].map((name) => name && Target.declaredName(target, name))
  if (namespace !== undefined) {
    const kept = Target.declaredName(target, KvNames.fromDatabase(namespace))
    const setting = `"${KvNames.isDatabase(namespace) ? "sql" : "kv"}": { "${binding ?? "<its new name>"}": "${kept}" }`
    return `To keep ${kept.replace("./", "")}, set ${setting} for ${
      next ?? "its function"
    }, with true for any other private binding.`
  }

  const condition = next === undefined ? `If another function replaces ${former}` : `If ${next} replaces ${former}`
  return `${condition}, set "name": "${former}" in its function.json, which keeps the data and the jobs.`
}

export const applies = ({ answer }: CommandError): boolean => answer?.["reason"] === "data-left-behind"

export const add = (target: Target.Target) => (error: CommandError): CommandError => {
  const { answer = {}, message, reason = "failed" } = error
  // The message about workflow executions has its own remedy.
  if (!applies(error) || answer["losses"] === undefined) return error

  const losses = Option.getOrElse(decode(answer["losses"]), () => [])
  const settings = new Set(losses.slice(0, 5).map((loss) => describe(target, loss)))
  const remedy = ["Nothing was deployed.", ...settings, "To go on without them, add --start-empty."].join(" ")
  return new CommandError({ message, reason, retryable: false, remedy, answer })
}
