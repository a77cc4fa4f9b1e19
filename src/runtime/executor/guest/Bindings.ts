/** Adds a function's key-value bindings to its `env`. A function that has none never loads the client. */
import process from "node:process"
import { bindingsVariable } from "../../../platform/functions/protocol/KvNames.ts"
import * as RouterLink from "../../../platform/functions/protocol/RouterLink.ts"
import type * as Control from "../channel/Control.ts"
import * as FunctionScope from "./FunctionScope.ts"

const extended = new WeakMap<object, object>()
const own = FunctionScope.local((): { bindings?: object } => ({}))

export const areDeclared = ({ env }: Control.StartHead): boolean => env[bindingsVariable] !== undefined

/** Lets a function's router find the bindings. A group must call it before it protects its shared objects. */
export const install = (): void => {
  if (!(RouterLink.bindings in process)) {
    Object.defineProperty(process, RouterLink.bindings, { value: () => own().bindings })
  }
}

/** Call it in the function's scope, before its code loads. */
export const open = async ({ env }: Control.StartHead): Promise<void> => {
  // A module that loaded in a member's scope would belong to that member.
  const Kv = await FunctionScope.run(undefined, () => import("../../../platform/functions/kv/Kv.ts"))
  const bindings = Object.fromEntries(env[bindingsVariable]?.split(",").map((name) => [name, Kv.open(name, env)]) ?? [])
  own().bindings = bindings
  extended.set(env, { ...env, ...bindings })
  install()
}

/** Returns the `env` argument of the function's handlers. */
export const envOf = ({ env }: Control.StartHead): object => extended.get(env) ?? env
