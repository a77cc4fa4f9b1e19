/** Runs a real node in this process, beside a PostgreSQL server. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Redacted from "effect/Redacted"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import { tmpdir } from "node:os"
import * as Path from "node:path"
import type * as KvLink from "../../../../src/contract/protocol/KvLink.ts"
import * as Node from "../../../../src/node/Node.ts"
import * as Routes from "../../../../src/platform/admin/KvEngineRoutes.ts"
import { Kv } from "../../../../src/platform/kv/Kv.ts"
import { waitUntil } from "../../../tools/Waiting.ts"

export type Services = Effect.Services<ReturnType<typeof Routes.move>>
export type KvNode = Awaited<ReturnType<typeof start>>

export const start = async () => {
  const dataDir = Fs.mkdtempSync(Path.join(tmpdir(), "shoal-kv-"))
  const any = "127.0.0.1:0"
  const keys = [Redacted.make(Buffer.alloc(32, dataDir).toString("base64"))]
  const runtime = ManagedRuntime.make(Node.layer({ name: "n1", dataDir, bind: any, http: any, lingerMs: 0, keys }))
  // The node has more services than its type shows.
  const run = Effect.runPromiseWith(Context.makeUnsafe<Services>((await runtime.context()).mapUnsafe))
  const kv = await run(Kv)
  const call = (operation: KvLink.Operation) => run(kv.run(operation))
  const settle = () => waitUntil("the move ends", () => run(Routes.describe).then((_) => _.move === null && _))
  return {
    kv,
    run,
    call,
    settle,
    move: (to: string) => run(Routes.move({ to })).then(settle),
    in: (namespace: string) => ({
      get: async (key: string) => {
        const result = await call({ _tag: "Get", namespace, key })
        return result._tag === "Found" ? { ...result, value: Buffer.from(result.value).toString("latin1") } : result
      },
      put: (key: string, text: string, options?: Partial<KvLink.Put>) =>
        call({ _tag: "Put", namespace, key, value: new Uint8Array(Buffer.from(text, "latin1")), ...options }),
      remove: (key: string, options?: object) => call({ _tag: "Delete", namespace, key, ...options }),
      touch: (key: string, options?: object) => call({ _tag: "Touch", namespace, key, ...options }),
      increment: (key: string, options?: object) => call({ _tag: "Increment", namespace, key, by: 1, ...options }),
      list: (prefix: string, limit = 100, after?: string) => call({ _tag: "List", namespace, prefix, limit, after }),
      /** Runs `meanwhile` after the first page. */
      scan: (meanwhile?: () => Promise<unknown>) =>
        kv.scan(namespace).pipe(
          Stream.mapArrayEffect((page, i) => Effect.as(Effect.promise(async () => i === 0 && meanwhile?.()), page)),
          Stream.map((entry) => ({ ...entry, value: Buffer.from(entry.value).toString("latin1") })),
          Stream.runCollect,
          run
        )
    }),
    [Symbol.asyncDispose]: async () => {
      await runtime.dispose()
      Fs.rmSync(dataDir, { recursive: true, force: true })
    }
  }
}
