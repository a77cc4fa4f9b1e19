import { afterAll, expect, it } from "@effect/vitest"
import * as Projects from "../deploy/Projects.ts"
import * as Choices from "./Choices.ts"

const projects = Projects.make()
afterAll(projects.close)

const token = `export const token = "inlined-token"`
const listens = `import { createServer } from "node:http"\ncreateServer().listen(process.env.PORT)`
const handler = "export default () => new Response()"
const lambda = "export const handler = async () => ({ statusCode: 200 })"
const starting = (start: string, ...tools: ReadonlyArray<string>) => ({
  "package.json": {
    type: "module",
    scripts: start === "" ? {} : { start },
    devDependencies: Object.fromEntries(tools.map((name) => [name, "*"]))
  }
})
const split = { "dist/server/entry.mjs": token, "dist/client/assets/a.js": "" }

interface Build {
  readonly files: Projects.Files
  /** The directory that a platform's configuration may publish. */
  readonly output: string
  /** The server code that a deploy does not run. Without it, a deploy runs a server. */
  readonly unused?: string
  /** Whether the server is not part of a build, so that it stays only on request. */
  readonly isSource?: true
}

const builds: Readonly<Record<string, Build>> = {
  "Vike": {
    output: "dist",
    files: {
      ...split,
      ...starting("node server.js", "vite"),
      "server.js": `import "./dist/server/entry.mjs"\n${listens}`
    }
  },
  "a server's build inside the site": {
    output: "dist",
    files: {
      ...starting("node server.js", "vite"),
      "dist/index.html": "",
      "dist/server/entry.mjs": token,
      "server.js": `await import("./dist/server/entry.mjs")\n${listens}`
    }
  },
  "a framework with its own command": {
    output: "dist",
    files: {
      ...split,
      "package.json": { scripts: { start: "novel start" }, dependencies: { novel: "1", vite: "*" } },
      "node_modules/novel/package.json": { bin: { novel: "cli.js" } },
      "node_modules/novel/cli.js": "",
      "node_modules/.bin/novel": ""
    }
  },
  "a server beside its public files": {
    output: "dist",
    files: {
      ...starting("node dist/index.mjs", "vite"),
      "dist/index.mjs": `${listens}\n${token}`,
      "dist/public/a.js": ""
    }
  },
  "a server outside the site": {
    isSource: true,
    output: "dist",
    files: {
      ...starting("node server/entry.js", "vite"),
      "server/entry.js": `${listens}\n${token}`,
      "dist/index.html": ""
    }
  },
  "a Procfile": {
    isSource: true,
    output: "public",
    files: { Procfile: "web: node web.mjs", "web.mjs": `${listens}\n${token}`, "public/index.html": "" }
  },
  "Astro": { output: "dist", files: { ...split, ...starting("", "astro") } },
  "Nitro": {
    output: ".output",
    files: { ".output/nitro.json": "{}", ".output/server/index.mjs": token, ".output/public/index.html": "" }
  },
  "SvelteKit": {
    output: "build",
    files: {
      ...starting("", "@sveltejs/kit"),
      "build/index.js": listens,
      "build/handler.js": "",
      "build/server/index.js": token,
      "build/client/_app/a.js": ""
    }
  },
  "Next.js": {
    output: ".next",
    files: {
      ...starting("", "next"),
      ".next/standalone/server.js": token,
      ".next/standalone/.next/required-server-files.json": "{}",
      ".next/static/a.js": ""
    }
  },
  "Vike without a server": { output: "dist", unused: "dist/server", files: { ...split, ...starting("", "vite") } },
  "SvelteKit for Netlify": {
    output: "build",
    unused: ".netlify/functions-internal",
    files: { ...starting("", "@sveltejs/kit"), "build/index.html": "", ".netlify/functions-internal/render.mjs": token }
  },
  "a build for Vercel": {
    output: "dist",
    unused: ".vercel/output/functions",
    files: { ...starting("", "vite"), "dist/index.html": "", ".vercel/output/functions/ssr.func/index.mjs": token }
  }
}

type Pick = ReturnType<typeof Choices.make>["pick"]
const either = (pick: Pick, files: Projects.Files): Projects.Files => pick(["with", "without"]) === "with" ? files : {}

const platforms: Readonly<Record<string, (site: string, pick: Pick) => Projects.Files>> = {
  "no platform": () => ({}),
  "Vercel": (site, pick) => ({
    "vercel.json": {
      ...either(pick, { outputDirectory: site }),
      ...either(pick, { redirects: [{ source: "/a", destination: "/b" }] }),
      ...either(pick, { headers: [{ source: "/a", headers: [{ key: "a", value: "b" }] }] })
    },
    ...either(pick, { "api/ping.js": handler })
  }),
  "Vercel's builds": (site, pick) => ({
    "vercel.json": { builds: [{ src: `${site}/**`, use: "@vercel/static" }, { src: "api/*.js", use: "@vercel/node" }] },
    ...either(pick, { "api/ping.js": handler })
  }),
  "Netlify": (site, pick) => ({
    "netlify.toml": `build.publish = "${site}"\n${pick(["", `[[redirects]]\nfrom = "/a"\nto = "/b"`])}`,
    ...either(pick, { "netlify/functions/ping.js": handler })
  }),
  "Cloudflare Pages": (site, pick) => ({
    "wrangler.json": { pages_build_output_dir: site },
    ...either(pick, { "functions/ping.js": "export const onRequest = () => new Response()" })
  }),
  "Cloudflare's assets": (site) => ({ "wrangler.json": { assets: { directory: site } } }),
  "the Serverless Framework": (_, pick) => ({
    "serverless.json": {
      service: "shop",
      provider: { name: "aws" },
      functions: {
        ping: {
          handler: "ping.handler",
          events: [pick(["a", "b"]) === "a" ? { httpApi: "GET /a" } : { schedule: "rate(1 hour)" }]
        }
      }
    },
    "ping.js": lambda
  }),
  "SAM": () => ({
    "template.json": {
      Resources: {
        Ping: {
          Type: "AWS::Serverless::Function",
          Properties: {
            Handler: "ping.handler",
            Runtime: "nodejs22.x",
            Events: { Get: { Type: "HttpApi", Properties: { Path: "/a", Method: "get" } } }
          }
        }
      }
    },
    "ping.js": lambda
  }),
  "OpenFaaS": () => ({
    "stack.yml":
      "provider:\n  name: openfaas\nfunctions:\n  a:\n    lang: node20\n    handler: ./a\n  b:\n    lang: node20\n    handler: ./b",
    "a/handler.js": "module.exports = async () => {}",
    "b/handler.js": "module.exports = async () => {}"
  })
}

const tryBundle = (directory: string) => projects.bundle(directory).catch(() => undefined)
/** Set `SHOAL_SEEDS` to run more seeds. */
const seeds = Array.from({ length: Number(process.env["SHOAL_SEEDS"] ?? 1) }, (_, at) => at + 1)
const pairs = Object.entries(builds).flatMap((build) =>
  Object.entries(platforms).map((each) => [...build, ...each] as const)
)

it.each(pairs.map(([name, build, platform, configure], at) => ({ name, build, platform, configure, at })))(
  "keeps the server of $name with $platform, or says that it does not run",
  async ({ at, build: { files, isSource, output, unused }, configure, platform }) => {
    for (const seed of seeds) {
      const { pick } = Choices.make(seed * pairs.length + at)
      const all = { ...files, ...configure(pick([output, output, `${output}/client`, "public"]), pick) }
      const directory = projects.write(all)
      const before = await tryBundle(directory)
      const init = (flags = {}) => projects.init(directory, flags).catch((error: Error) => ({ printed: error.message }))
      const { printed } = await init()
      const after = await tryBundle(directory)
      const context = `seed ${seed}: ${Object.keys(all).join(" ")}\n${printed}`

      const { directory: site = "", files: published = [] } = after?.plan?.public ?? {}
      const secrets = Object.entries(all).filter(([, text]) => JSON.stringify(text).includes("inlined-token"))
      expect(published.filter((file) => secrets.some(([path]) => `${site}/${file}`.endsWith(path))), context).toEqual(
        []
      )
      if (unused !== undefined) {
        expect(/Will not work:(?:\n .*)+/.exec(printed)?.[0], context).toContain(`${unused}: the build has server code`)
      } else {
        expect(before?.command, context).toEqual(expect.any(String))
        // These platforms have no site, and run only their handlers.
        const isOptional = isSource ?? /Serverless|SAM|OpenFaaS/.test(platform)
        if (isOptional && printed.includes("--keep-server")) await init({ force: true, keepServer: true })
        const kept = await tryBundle(directory)
        expect([kept?.command, kept?.plan?.public?.files ?? []], context).toEqual([before?.command, []])
      }
    }
  }
)

const vercel = { "vercel.json": {}, "api/ping.js": handler, "public/index.html": "" }
const local = { ...starting("node server.js"), "server.js": listens }

it.each<[string, Projects.Files, string?]>([
  ["the user asks for them", { ...vercel, ...local }, "vercel"],
  ["a start script runs a server without a build", { ...vercel, ...local }],
  ["nothing starts the server", { ...vercel, "server.js": listens }],
  ["a Worker answers every path", {
    ...local,
    ...split,
    "wrangler.json": { main: "api/ping.js" },
    "api/ping.js": handler
  }]
])("translates the handlers if %s", async (_, files, from) => {
  const { settings } = await projects.init(projects.write(files), { from })
  expect(settings.routes).toMatchObject([{ file: "api/ping.js" }])
  expect(settings.warnings).toBeUndefined()
})

it("translates a Lambda handler for every path, because that is the app's adapter", async () => {
  const functions = { app: { handler: "app.handler", events: [{ httpApi: "ANY /{proxy+}" }] } }
  const config = { service: "shop", provider: { name: "aws" }, functions }
  const { settings } = await projects.init(
    projects.write({ ...local, ...split, "serverless.json": config, "app.js": lambda })
  )
  expect([settings.routes.length, settings.warnings]).toEqual([1, undefined])
})

it("does not warn about a build that a handler loads, but keeps it private", async () => {
  const files = {
    ...builds["Vike without a server"]?.files,
    "api/ssr.js": `import "../${Object.keys(split)[0]}"\n${handler}`
  }
  const { settings } = await projects.init(projects.write({ ...files, "vercel.json": {} }))
  expect([settings.warnings, settings.private]).toEqual([undefined, ["/dist/server"]])
})

it.each<[string, Projects.Files, string | undefined]>([
  ["Netlify", { "netlify.toml": `build.publish = "dist"` }, "node dist/index.mjs"],
  ["a fallback page", {
    "netlify.toml": `build.publish = "dist"\n[[redirects]]\nfrom = "/*"\nto = "/index.html"\nstatus = 200`
  }, "node dist/index.mjs"],
  ["Vercel", { "vercel.json": { outputDirectory: "dist" } }, "node dist/index.mjs"],
  ["Cloudflare", { "wrangler.json": { assets: { directory: "dist" } } }, "node dist/index.mjs"],
  ["a route", { "vercel.json": { outputDirectory: "dist" }, "api/ping.js": handler }, undefined],
  ["another directory", { "netlify.toml": `build.publish = "dist/public"` }, undefined]
])("warns about a server in the site's directory only if it does not run, with %s", async (_, files, command) => {
  const build = { ...starting("", "vite"), "dist/index.mjs": listens, "dist/public/index.html": "" }
  const directory = projects.write({ ...build, ...files })
  const { printed } = await projects.init(directory)
  const deployed = await projects.bundle(directory)
  expect(deployed.command?.match(/node dist.*/)?.[0]).toBe(command)
  expect(printed.includes("dist/index.mjs: the build has server code")).toBe(command === undefined)
})

it("offers to keep a server, and then names the handlers that do not run", async () => {
  const directory = projects.write({ ...vercel, ...local })
  expect((await projects.init(directory)).printed).toMatch(/`node server.js` does not run[^]*--force\s+--keep-server/)

  const { printed, settings } = await projects.init(directory, { force: true, keepServer: true })
  expect([settings.routes, settings.warnings]).toEqual([undefined, [expect.stringContaining("api/ping.js: does not")]])
  expect(printed).toContain("`node server.js` keeps running")
})

it.each([[{}, false], [{ "api/ping.js": handler }, true]])(
  "offers --from only for handlers: %j",
  async (files, isOffered) => {
    const { printed } = await projects.init(projects.write({ ...builds["Vike"]?.files, "vercel.json": {}, ...files }))
    expect(/--force\s+--from\s+vercel/.test(printed)).toBe(isOffered)
  }
)

it("does not say that a server stops if the site's directory runs it", async () => {
  const files = { ...starting("node dist/server.mjs"), "dist/server.mjs": listens, "dist/index.html": "" }
  const directory = projects.write({ ...files, "netlify.toml": `build.publish = "dist"` })
  expect((await projects.init(directory)).printed).not.toContain("does not run")
  expect((await projects.bundle(directory)).command).toContain("server.mjs")
})

it("cannot keep a server that the project lacks", () =>
  expect(projects.init(projects.write(vercel), { keepServer: true })).rejects.toThrow("needs a server"))

it("publishes a whole site that has a server's build beside it", async () => {
  const files = {
    ...builds["Vike"]?.files,
    "dist/client/index.html": "",
    "netlify.toml": `build.publish = "dist/client"`
  }
  const directory = projects.write(files)
  expect((await projects.init(directory)).printed).toContain("--keep-server")
  expect((await projects.bundle(directory)).plan?.public?.files).toEqual(["assets/a.js", "index.html"])
})

it("withholds an unknown framework's server from the site that the user asks for", async () => {
  const directory = projects.write({ ...builds["Vike"]?.files, "vercel.json": {}, "api/ping.js": handler })
  const { settings } = await projects.init(directory, { from: "vercel" })
  expect(settings.warnings).toEqual([expect.stringContaining("dist/server: the build has server code")])
  expect((await projects.bundle(directory)).plan?.public?.files).toEqual(["client/assets/a.js"])
})

it("keeps the files that Vercel ignores from a server that stays", async () => {
  const directory = projects.write({ ...vercel, ...local, ".vercelignore": "*.csv", "public/users.csv": "" })
  await projects.init(directory, { keepServer: true })
  const { assets, command } = await projects.bundle(directory)
  expect([command, assets?.listing.filter(({ path }) => path.startsWith("public/")).map(({ path }) => path)])
    .toEqual(["node server.js", ["public/index.html"]])
})

it("blocks a server that might load a restricted handler", async () => {
  const events = [{ http: { path: "a", method: "get", private: true } }]
  const config = {
    service: "shop",
    provider: { name: "aws" },
    functions: { ping: { handler: "ping.handler", events } }
  }
  const directory = projects.write({ ...local, "serverless.json": config, "ping.js": lambda })
  const { settings } = await projects.init(directory, { keepServer: true })
  expect(settings.blocked).toContain("ping.js is restricted")
})

it.each<[string, Projects.Files]>([
  ["a site's own directories", { "dist/index.html": "", "dist/client/a.js": "", "dist/server/a.js": "" }],
  ["the functions that Vercel's CLI built", { "dist/index.html": "", ".vercel/output/functions/api/a.func/a.js": "" }],
  ["what Next.js leaves behind", {
    "dist/index.html": "",
    ".next/export-detail.json": "{}",
    ".next/server/a.js": "",
    ".next/static/a.js": ""
  }]
])("does not take %s for a server", async (_, files) => {
  const { settings } = await projects.init(projects.write({ ...files, "netlify.toml": `build.publish = "dist"` }))
  expect([settings.main, settings.warnings, settings.private]).toEqual(["dist", undefined, undefined])
})
