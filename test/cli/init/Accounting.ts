/** A project for each configuration format that uses most of what is translated, and a way to translate its variations. */
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as Toml from "smol-toml"
import type * as Platforms from "../../../src/bundler/Platforms.ts"
import * as Translation from "../../../src/cli/init/Translation.ts"

export interface Sample {
  readonly id: Platforms.Id
  readonly marker: string
  /** The file that `config` is written to, if it is not the marker. */
  readonly file?: string
  readonly config: object
}

const lambda = "exports.get = async () => ({})"
const template = {
  AWSTemplateFormatVersion: "2010-09-09",
  Transform: "AWS::Serverless-2016-10-31",
  Parameters: { Mode: { Type: "String", Default: "test" } },
  Globals: {
    Function: { Runtime: "nodejs22.x", Timeout: 60, Environment: { Variables: { A: "1" } } },
    Api: { Cors: { AllowOrigin: "'*'" } }
  },
  Resources: {
    Gate: {
      Type: "AWS::Serverless::HttpApi",
      Properties: { CorsConfiguration: { AllowOrigins: ["*"] }, Auth: { DefaultAuthorizer: "NONE" } }
    },
    Shop: {
      Type: "AWS::Serverless::Function",
      Properties: {
        Handler: "a.get",
        Environment: { Variables: { MODE: { Ref: "Mode" } } },
        FunctionUrlConfig: { AuthType: "NONE", Cors: { AllowOrigins: ["*"] } },
        Events: {
          Rest: { Type: "Api", Properties: { Path: "/a", Method: "get", Auth: { ApiKeyRequired: false } } },
          Http: { Type: "HttpApi", Properties: { Path: "/b", Method: "get", ApiId: { Ref: "Gate" } } },
          Daily: { Type: "Schedule", Properties: { Schedule: "rate(1 day)", Enabled: true } }
        }
      }
    }
  }
}

export const files = {
  "a.js": lambda,
  "api/a.js": "export default (req, res) => res.end()",
  "netlify/functions/tick.js": "export default () => {}",
  "worker.js": "export default {}",
  "echo/handler.js": "module.exports = () => {}",
  "public/index.html": "",
  "data/a.txt": "",
  "template.json": template
}

export const samples: Record<string, Sample> = {
  vercel: {
    id: "vercel",
    marker: "vercel.json",
    config: {
      outputDirectory: "public",
      functions: { "api/a.js": { maxDuration: 60, includeFiles: "data/**" } },
      headers: [{ source: "/(.*)", headers: [{ key: "X-A", value: "1" }] }],
      redirects: [{ source: "/old", destination: "/", permanent: false }],
      rewrites: [{ source: "/b", destination: "/api/a" }],
      crons: [{ path: "/api/a", schedule: "0 5 * * *" }],
      env: { A: "1" }
    }
  },
  "vercel with builds": {
    id: "vercel",
    marker: "vercel.json",
    config: {
      builds: [{ src: "api/a.js", use: "@vercel/node", config: { includeFiles: ["data/**"] } }],
      routes: [
        { src: "/a", headers: { "X-A": "1" }, continue: true },
        { handle: "filesystem" },
        { src: "/(.*)", dest: "/api/a.js" }
      ]
    }
  },
  netlify: {
    id: "netlify",
    marker: "netlify.toml",
    config: {
      build: { publish: "public", command: "make" },
      context: { production: { command: "make all" } },
      functions: { directory: "netlify/functions", tick: { schedule: "@daily", included_files: ["data/**"] } },
      redirects: [{ from: "/old", to: "/", status: 302, force: true }],
      headers: [{ for: "/*", values: { "X-A": "1" } }]
    }
  },
  wrangler: {
    id: "cloudflare",
    marker: "wrangler.json",
    config: {
      main: "worker.js",
      build: { command: "make", upload: { format: "modules" } },
      assets: { directory: "public", run_worker_first: ["/api/*"] },
      triggers: { crons: ["0 5 * * *"] },
      vars: { A: "1" },
      secrets: { required: ["KEY"] },
      env: { staging: { vars: { A: "2" }, triggers: { crons: ["0 6 * * *"] } } }
    }
  },
  serverless: {
    id: "serverless",
    marker: "serverless.json",
    config: {
      service: "shop",
      params: { default: { a: "1" } },
      custom: { pay: { dev: "test", prod: "live" } },
      provider: {
        name: "aws",
        region: "eu-west-1",
        environment: { A: "${param:a}" },
        httpApi: { payload: "2.0", cors: { allowedOrigins: ["*"], maxAge: 60 } },
        apiGateway: { binaryMediaTypes: ["image/png"] }
      },
      functions: {
        shop: {
          handler: "a.get",
          environment: { PAY: "${self:custom.pay.${sls:stage}}" },
          url: { cors: { allowedOrigins: ["*"] } },
          events: [
            { http: { path: "a", method: "get", cors: { origin: "*" }, authorizer: { name: "check" } } },
            { httpApi: { path: "/b", method: "get" } },
            { schedule: { rate: ["rate(1 day)"], enabled: true } }
          ]
        }
      },
      plugins: { modules: ["serverless-offline"] },
      resources: { Resources: { Role: { Type: "AWS::IAM::Role" } } }
    }
  },
  sam: { id: "sam", marker: "template.json", config: template },
  samconfig: {
    id: "sam",
    marker: "template.json",
    file: "samconfig.toml",
    config: {
      version: 0.1,
      default: {
        global: { parameters: { stack_name: "shop" } },
        deploy: { parameters: { parameter_overrides: "Mode=a" } }
      },
      prod: { deploy: { parameters: { region: "eu-west-1" } } }
    }
  },
  openfaas: {
    id: "openfaas",
    marker: "stack.json",
    config: {
      provider: { name: "openfaas" },
      functions: {
        echo: {
          lang: "node22",
          handler: "./echo",
          environment: { A: "1" },
          limits: { memory: "256Mi" },
          annotations: { topic: "cron-function", schedule: "0 5 * * *" }
        }
      }
    }
  }
}

/** Translates the project in `directory`, which has `files`, with another configuration. */
export const translate = async (directory: string, { file, id, marker }: Sample, config: object) => {
  const path = Path.join(directory, file ?? marker)
  Fs.writeFileSync(path, path.endsWith(".toml") ? Toml.stringify(config) : JSON.stringify(config))
  const translated = await Translation.make(directory, [{ id, name: id, marker }])
  const ignored = translated.draft.ledger.leftovers.filter(({ reason }) => reason !== undefined).map(({ path }) => path)
  return { ignored, notes: translated.notes, text: Translation.format(translated, "shop") }
}

export type Keys = ReadonlyArray<string | number>

export const pathOf = (keys: Keys): string =>
  keys.map((key) => typeof key === "number" ? `[${key}]` : `.${key}`).join("").slice(1)

/** Returns a copy in which the setting has the value. */
export const withSetting = (config: unknown, [key, ...rest]: Keys, value: unknown): object => {
  const copy: object = Array.isArray(config) ? [...config] : typeof key === "number" ? [] : { ...config as object }
  const inner: unknown = Reflect.get(copy, key ?? "")
  return Object.assign(copy, {
    [key ?? ""]: rest.length === 0 ? value : withSetting(typeof inner === "object" ? inner : undefined, rest, value)
  })
}

/** Lists every table, apart from CloudFormation's functions, whose only key is their name. */
export function* tablesIn(value: unknown, keys: Keys = []): Generator<Keys> {
  if (typeof value !== "object" || value === null || "Ref" in value) return
  if (!Array.isArray(value)) yield keys
  for (const [key, inner] of Object.entries(value)) {
    yield* tablesIn(inner, [...keys, Array.isArray(value) ? Number(key) : key])
  }
}
