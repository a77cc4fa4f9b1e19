/** The entry point of a sandboxed handler. Its argument is a `Control.SandboxData` in JSON.
 *
 * V8 has applied the limits on the heap and the stack by now. Resetting their flags keeps them from the function's own
 * threads, and makes V8 accept the compiled code of Node's built-in modules, so it comes before any other import. */
import process from "node:process"
import { defaultStackKb } from "./host/Limits.ts"

interface V8 {
  readonly setFlagsFromString: (flags: string) => void
}

/** `node:v8` would compile `node:stream` under the old flags, which takes a tenth of a start. */
const findBinding = (): Partial<V8> | undefined => {
  const emitWarning: unknown = Reflect.get(process, "emitWarning")
  Object.assign(process, { emitWarning: () => {} }) // The module warns that it is internal.
  const module: { internalBinding?: (name: string) => V8 } | undefined = process.getBuiltinModule(
    "internal/test/binding"
  )
  Object.assign(process, { emitWarning })
  return module?.internalBinding?.("v8")
}

const setFlags = findBinding()?.setFlagsFromString ?? process.getBuiltinModule("node:v8").setFlagsFromString
setFlags(`--stack-size=${defaultStackKb} --max-old-space-size=0 --max-semi-space-size=0`)
const { start } = await import("./guest/SandboxedHandler.ts")
await start(JSON.parse(process.argv.pop() ?? ""))
