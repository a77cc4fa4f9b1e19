// Serves the project in the working directory with a platform's own runtime: `node reference.mjs PLATFORM PORT`.
import { spawn } from "node:child_process"
import { createServer } from "node:http"
import * as Path from "node:path"
import { buffer } from "node:stream/consumers"

const [platform, port] = process.argv.slice(2)
const run = (file, args, env) =>
  spawn(process.execPath, [Path.join(import.meta.dirname, "node_modules", file), ...args], {
    stdio: "inherit",
    env: { ...process.env, ...env }
  })

const runtimes = {
  // This server exits when a handler throws, and `vercel dev` then starts another.
  vercel: () =>
    run("@vercel/node/dist/dev-server.mjs", [], { VERCEL_DEV_ENTRYPOINT: "api/echo.js", VERCEL_DEV_PORT: port })
      .on("exit", runtimes.vercel),
  google: () => run("@google-cloud/functions-framework/build/src/main.js", ["--target=echo", `--port=${port}`]),
  serverless: () =>
    run(
      "serverless/bin/serverless.js",
      ["offline", "start", "--noPrependStageInUrl", "--host=127.0.0.1", `--httpPort=${port}`, `--lambdaPort=${+port + 1}`],
      { SLS_TELEMETRY_DISABLED: "1", SLS_NOTIFICATIONS_MODE: "off", AWS_EC2_METADATA_DISABLED: "true" }
    ),
  cloudflare: async () => {
    const { convertV4MiniflareOptions, Miniflare } = await import("miniflare")
    const options = { modules: true, scriptPath: "worker.js", compatibilityDate: "2025-01-01", bindings: { MODE: "test" } }
    await new Miniflare(convertV4MiniflareOptions({ ...options, cf: false, host: "127.0.0.1", port: +port })).ready
  },
  netlify: async () => {
    const [{ FunctionsHandler }, { Reactive }] = await Promise.all([
      import("@netlify/functions-dev"),
      import("@netlify/dev-utils")
    ])
    const functions = new FunctionsHandler({
      config: new Reactive({}),
      destPath: Path.resolve(".netlify/functions-serve"),
      geolocation: {},
      projectRoot: process.cwd(),
      settings: {},
      timeouts: {},
      userFunctionsPath: Path.resolve("netlify/functions")
    })
    createServer(async (incoming, outgoing) => {
      const [{ headers, method, url }, body] = [incoming, await buffer(incoming)]
      const request = new Request(`http://${headers.host}${url}`, { method, headers, body: body.length ? body : null })
      const response = await (await functions.match(request))?.handle(request) ?? new Response("", { status: 404 })
      outgoing.writeHead(response.status, [...response.headers].flat()).end(await response.bytes())
    }).listen(+port, "127.0.0.1")
  }
}

await runtimes[platform]()
