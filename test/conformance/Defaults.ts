/** Which services the functions in `defaults` must get, both under `TestFunctions` and on a node. */
import { expect, it } from "@effect/vitest"
import * as Path from "node:path"
import type { KindName } from "./defaults/overrides/index.ts"
import { rpc, type Target } from "./Platform.ts"

export const project = Path.join(import.meta.dirname, "defaults")
export const functions = ["overrides", "files"].map((name) => Path.join(project, name))

const both = ["provide", "provideMerge"]

const ways: Record<KindName, ReadonlyArray<string>> = {
  "serve, API handlers": both,
  "serve, RPC handlers": both,
  "serve, waitUntil": both,
  "run, API handlers": both,
  "run, layerApi": both,
  "run, RPC handlers": both,
  "run, layerRpc": both,
  "run, waitUntil": both,
  // In Effect, `Layer.provide` never reaches a plain route's requests.
  "run, route": ["provideRequest", "provideMerge"],
  "run, job": both,
  "run, schedule": both
}

export const suite = (send: Target["fetch"]): void => {
  const post = (path: string, body: FormData | string | null = null) => send(path, { method: "POST", body })
  const json = async <A>(path: string, body?: FormData | string) => await (await post(path, body)).json() as A

  it.each(Object.entries(ways).flatMap(([kind, all]) => all.map((how) => ({ kind, how }))))(
    "lets a function replace each service: $kind, $how",
    async (query) => expect(await json(`overrides?${new URLSearchParams(query)}`)).toEqual({ ignored: [] })
  )

  it("supplies no other service, apart from those that assemble the function", async () => {
    expect(await json("overrides")).toEqual([
      "effect/Layer/CurrentMemoMap",
      "effect/Scope",
      "effect/http/HttpRouter",
      "shoal/functions/AppContext",
      "shoal/functions/Defaults",
      "shoal/functions/Triggers"
    ])
  })

  it.each(["api", "route"])("stores an upload in a temporary file, and removes it: %s", async (kind) => {
    const form = new FormData()
    const text = "tea\n".repeat(50_000)
    form.set("file", new Blob([text]), "order.txt")

    const upload = await json<{ path: string; text: string }>(`files/${kind}`, form)
    expect(upload.text).toBe(text)
    await expect.poll(() => json("files/exists", upload.path)).toBe(false)
  })

  it("responds with a file", async () => {
    const response = await post("files/download")
    expect([response.status, await response.text()]).toEqual([200, "tea,2"])
    expect(response.headers.get("content-type")).toMatch(/^text\/csv/)
    expect(response.headers.get("etag")).toMatch(/^W\//)
  })

  it("gives an RPC handler the file system", async () => {
    expect(await json("files", rpc("HasRoot"))).toMatchObject({ exit: { value: true } })
  })

  it("gives a request its client's address", async () => expect(await json("files/address")).toBe("127.0.0.1"))
}
