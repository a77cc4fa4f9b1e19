/** The entry point of a sandboxed handler. Its arguments are a `Control.SandboxData` in JSON.
 *
 * V8 has applied the limits on the heap and the stack by now. Resetting their flags keeps them from the function's own
 * threads, and makes V8 accept the compiled code of Node's built-in modules, so it comes before any other import. */
import process from "node:process"
import { setFlagsFromString } from "node:v8"
import { defaultStackKb } from "./host/Limits.ts"

setFlagsFromString(`--stack-size=${defaultStackKb} --max-old-space-size=0 --max-semi-space-size=0`)
const { start } = await import("./guest/SandboxedHandler.ts")
await start(JSON.parse(process.argv.pop() ?? ""))
