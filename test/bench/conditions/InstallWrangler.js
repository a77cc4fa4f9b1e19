/** Puts Wrangler and workerd in the cache in which a deploy looks for them. */
import * as Toolchain from "../../../src/bundler/workerd/Toolchain.ts"
import * as NativeTarget from "../../../src/os/NativeTarget.ts"

await Toolchain.load(NativeTarget.own(), { project: import.meta.dirname, onProgress: console.log })
