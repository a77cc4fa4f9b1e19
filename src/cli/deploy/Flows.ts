/** Connects a function's workflows and queues to the other functions of its own preview or environment. */
import * as Effect from "effect/Effect"
import type * as KvNames from "../../contract/protocol/KvNames.ts"
import * as ProjectNames from "../../contract/protocol/ProjectNames.ts"
import * as Declared from "../../sdk/workflow/plain/Declared.ts"
import { CommandError } from "../Failure.ts"

/** The function that is being deployed. */
interface Self {
  readonly name: string
  readonly environment: string | undefined
}

const resolve = ({ environment, name }: Self, other: string | undefined): string => {
  if (other === undefined) return name
  const owner = ProjectNames.previewOf(name)
  if (owner !== undefined) return ProjectNames.qualify(owner, other)
  return environment === undefined || other.endsWith(`-${environment}`) ? other : `${other}-${environment}`
}

export const queuesOf = (fields: Declared.Declared, self: Self): Declared.Declared["queues"] =>
  Declared.resolveQueues(fields, (other) => resolve(self, other))

/** Returns the key-value bindings that the workflows need, if any. */
export const bindingsOf = (
  fields: Declared.Declared,
  self: Self
): Effect.Effect<KvNames.Bindings | undefined, CommandError> => {
  const bindings = Declared.bindingsOf(fields, (other) => resolve(self, other))
  const namespaces = Object.values(bindings)
  const long = namespaces.find((namespace) => namespace.length > 63)
  if (long === undefined) return Effect.succeed(namespaces.length > 0 ? bindings : undefined)
  const message = `the namespace ${long} would be longer than 63 characters; give the function a shorter name`
  return Effect.fail(new CommandError({ message, reason: "not-bundled" }))
}
