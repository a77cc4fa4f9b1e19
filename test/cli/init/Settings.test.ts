/** The settings whose loss changes what a project does. */
import { afterAll, describe, expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FunctionSettings from "../../../src/cli/deploy/FunctionSettings.ts"
import * as Translation from "../../../src/cli/init/Translation.ts"
import * as Projects from "../deploy/Projects.ts"

const projects = Projects.make()
afterAll(projects.close)

const lambda = "exports.get = async () => ({ body: process.env.DRY_RUN })"
const translate = async (files: Projects.Files) => {
  const directory = projects.write({ "a.js": lambda, ...files })
  const inEnvironment = async (name: string) =>
    (await Effect.runPromise(FunctionSettings.read(directory, { environment: name }))).fields
  return { directory, inEnvironment, ...await projects.init(directory) }
}
const serverless = (functions: object, rest: object = {}) => translate({ "serverless.json": { functions, ...rest } })
const sam = (properties: string, rest = "", files: Projects.Files = {}) =>
  translate({
    "template.yaml":
      `Transform: AWS::Serverless-2016-10-31\n${rest}\nResources:\n  A:\n    Type: AWS::Serverless::Function\n` +
      `    Properties: { Handler: a.get, FunctionUrlConfig: { AuthType: NONE }, ${properties} }`,
    ...files
  })
const schedulesOf = ({ settings }: { settings: { routes: ReadonlyArray<{ schedule?: string }> } }) =>
  settings.routes.flatMap(({ schedule }) => schedule ?? [])

describe("a schedule runs only if it is known to be enabled", () => {
  it.each([
    ["${strToBool(true)}", 1],
    ["${strToBool(false)}", 0],
    ["false", 0],
    ["${ssm:on, true}", 0],
    [{ Ref: "On" }, 0]
  ])(
    "with enabled: %j",
    async (enabled, count) => {
      const events = [{ schedule: { rate: "rate(1 day)", enabled } }]
      expect(schedulesOf(await serverless({ a: { handler: "a.get", url: true, events } }))).toHaveLength(count)
    }
  )

  it.each([
    ["!Ref Off", 0],
    ["!Ref On", 1],
    ["!Ref Unset", 0],
    ["!If [IsOn, true, false]", 1],
    ["!If [Unknown, true, true]", 0]
  ])(
    "with Enabled: %s",
    async (enabled, count) => {
      const declared = `Parameters: { Off: { Default: "false" }, On: { Default: "true" }, Unset: { Type: String } }
Conditions: { IsOn: !Not [!Equals [!Ref Off, "true"]], Unknown: !Equals [!Ref Unset, a] }`
      const events = `Events: { E: { Type: Schedule, Properties: { Schedule: rate(1 day), Enabled: ${enabled} } } }`
      expect(schedulesOf(await sam(events, declared))).toHaveLength(count)
    }
  )
})

describe("stages", () => {
  it("become environments, with their own values, routes and secrets", async () => {
    const { inEnvironment, printed, settings } = await serverless({
      a: {
        handler: "a.get",
        environment: { PAY: "${self:custom.pay.${sls:stage}}", KEY: "${ssm:key}" },
        events: [{ http: "GET a" }, { schedule: { rate: "rate(1 day)", enabled: "${self:custom.${sls:stage}.runs}" } }]
      }
    }, {
      custom: { pay: { dev: "sandbox", prod: "live" }, dev: { runs: false }, prod: { runs: true }, webpack: { a: 1 } }
    })
    expect(settings).toMatchObject({ stage: "dev", env: { PAY: "sandbox" }, routes: [{ path: "/a" }] })
    expect(Object.keys(settings.environments)).toEqual(["prod"])
    expect(await inEnvironment("prod")).toMatchObject({
      name: "shop-prod",
      stage: "prod",
      env: { PAY: "live" },
      secrets: ["KEY=@KEY_PROD"],
      routes: [{ path: "/a" }, { schedule: "0 0 * * *" }]
    })
    expect(printed).toMatch(/from the stage dev[^]*to a cluster:\n.* --environment prod/)
  })

  it("come from samconfig.toml, and one can be chosen", async () => {
    const { directory, inEnvironment, settings } = await sam(
      "Environment: { Variables: { MODE: !Ref Mode, LABEL: !Sub '${Label}-${AWS::Region}' } }",
      "Parameters: { Mode: { Default: sandbox }, Label: { Default: a } }",
      {
        "samconfig.toml":
          `[default.deploy.parameters]\nregion = "eu-west-1"\nparameter_overrides = 'Mode=live Label="b c"'\n` +
          `[QA_1.deploy.parameters]\nparameter_overrides = ["ParameterKey=Mode,ParameterValue=qa"]`
      }
    )
    expect(settings.env).toEqual({ AWS_REGION: "eu-west-1", MODE: "live", LABEL: "b c-eu-west-1" })
    expect(await inEnvironment("QA_1")).toMatchObject({
      name: "shop-qa-1",
      env: { MODE: "qa" },
      secrets: ["LABEL=@LABEL_QA_1"]
    })
    const found = [{ id: "sam", name: "SAM", marker: "template.yaml" }] as const
    const { draft, environments } = await Translation.make(directory, found, "QA_1")
    expect([draft.variables.env, [...environments.keys()]]).toEqual([{ MODE: "qa" }, ["default"]])
    await expect(Translation.make(directory, found, "prod")).rejects.toThrow("expected default or QA_1")
  })

  it("of a Worker do not inherit a schedule that they turn off", async () => {
    const config = { main: "a.js", triggers: { crons: ["0 5 * * *"] }, env: { staging: { triggers: { crons: [] } } } }
    const { inEnvironment } = await translate({ "wrangler.json": config })
    expect((await inEnvironment("staging")).routes).toEqual([{ path: "/*", file: "a.js" }])
  })
})

it("names a variable that reaches further, and every deploy repeats that if other code reads it", async () => {
  const { directory, printed, settings } = await serverless({
    preview: { handler: "a.get", environment: { DRY_RUN: "yes", OTHER: "1" }, events: [{ httpApi: "GET /preview" }] },
    send: { handler: "a.get", tracing: "Active", events: [{ httpApi: "GET /send" }] }
  })
  expect(settings.warnings).toEqual([expect.stringContaining("DRY_RUN now also reaches send")])
  expect(printed).toMatch(
    /Will not work:\n.*DRY_RUN[^]*Works differently:\n.*OTHER[^]*Not applied:\n.*functions\.send\.tracing/
  )
  expect((await projects.bundle(directory)).printed).toContain("DRY_RUN now also reaches send")
})

it("merges repeated notes", async () => {
  const python = { handler: "a.get", runtime: "python3.12" }
  const { settings } = await serverless({ a: { handler: "a.get", url: true }, b: python, c: python })
  expect(settings.warnings).toEqual([
    "serverless.json: functions.b, functions.c: is left out, because it runs on python3.12. " +
    `Run it as a server that listens on $PORT, with a Procfile or "command" in function.json`
  ])
})

it("reads each gcloud command on its own", async () => {
  const scripts = {
    a: "gcloud functions deploy form --trigger-http --allow-unauthenticated --timeout=540 --memory 2GB",
    b: "npm test && gcloud functions deploy clean --entry-point wipe --trigger-http --set-env-vars A=1,B=$B"
  }
  const { settings } = await translate({
    "package.json": { scripts },
    "index.js": "exports.form = exports.wipe = (req, res) => {}"
  })
  expect(settings).toMatchObject({ limits: { timeoutMs: 540_000, memoryMb: 2048 }, env: { A: "1" }, secrets: ["B"] })
  expect(settings.routes.map((route: Record<string, unknown>) => [route["export"], "blocked" in route]))
    .toEqual([["form", false], ["wipe", true]])
})

it("keeps declared limits and the region", async () => {
  const provider = { memorySize: 512, region: "eu-west-1", timeout: 7200 }
  expect((await serverless({ a: { handler: "a.get", url: true } }, { provider })).settings)
    .toMatchObject({ limits: { memoryMb: 512, timeoutMs: 3_600_000 }, env: { AWS_REGION: "eu-west-1" } })
  const stack =
    "provider:\n  name: openfaas\nfunctions:\n  a: { lang: node22, handler: a, environment: { exec_timeout: 2m }, limits: { memory: 1Gi } }"
  expect((await translate({ "stack.yml": stack, "a/handler.js": "" })).settings.limits).toEqual({
    timeoutMs: 120_000,
    memoryMb: 1024
  })
})

it("blocks the routes of a function whose condition is unknown", async () => {
  const template =
    "Transform: AWS::Serverless-2016-10-31\nConditions: { C: !Equals [!Ref AWS::AccountId, 1] }\nResources:\n" +
    "  A: { Type: AWS::Serverless::Function, Condition: C, Properties: { Handler: a.get, FunctionUrlConfig: { AuthType: NONE } } }"
  expect((await translate({ "template.yaml": template })).settings.routes).toMatchObject([{
    blocked: expect.stringContaining("condition")
  }])
})

it("names a Netlify rewrite that leads nowhere", async () => {
  const rule = (to: string) => `[[redirects]]\nfrom = "/${to}/*"\nto = "/.netlify/${to}/:splat"\nstatus = 200\n`
  const { settings } = await translate({
    "netlify.toml": rule("functions") + rule("functions/a") + rule("functions/b"),
    "netlify/functions/a.js": "export default () => {}"
  })
  expect(settings.warnings).toEqual([expect.stringMatching(/functions\/b\/:splat 200" leads to no route/)])
})

it("says that it cannot translate a project before it creates a starter", async () => {
  const { stderr } = await translate({ "host.json": {} })
  expect(stderr).toMatch(/Not translated: host\.json.*starter/)
})

it("leaves off what AWS would not run, and attempts a schedule as often as AWS does", async () => {
  const daily = { handler: "a.get", events: [{ schedule: "rate(1 day)" }] }
  const { settings } = await serverless({ a: daily, b: { handler: "a.get", url: true, reservedConcurrency: 0 } })
  expect(settings).toMatchObject({ routes: [{ schedule: "0 0 * * *" }], jobs: { attempts: 3 } })
  const ended = "Events: { E: { Type: ScheduleV2, Properties: { ScheduleExpression: rate(1 day), EndDate: '2020' } } }"
  expect(schedulesOf(await sam(ended))).toEqual([])
  await expect(sam("ReservedConcurrentExecutions: 0")).rejects.toThrow("reserved concurrency is 0")
})

it("makes stages of a parameter's allowed values, and names other defaults", async () => {
  const { inEnvironment, printed, settings } = await sam(
    "Environment: { Variables: { MODE: !Ref Env, LEVEL: !Ref Level } }",
    "Parameters: { Env: { Type: String, Default: dev, AllowedValues: [dev, prod] }, Level: { Default: debug } }"
  )
  expect([settings.env.MODE, (await inEnvironment("prod")).env?.["MODE"]]).toEqual(["dev", "prod"])
  expect(printed).toContain(`Parameters.Level: has its default value, "debug"`)
})

it("keeps an HTTP API's CORS off the REST API", async () => {
  const events = [{ http: "GET rest" }, { httpApi: "GET /http" }]
  const { settings } = await serverless({ a: { handler: "a.get", events } }, { provider: { httpApi: { cors: true } } })
  expect(Object.keys(settings.headers)).toEqual(["/http"])
})

it.each<[string, Projects.Files, RegExp]>([
  [
    "a binding from Cloudflare's dashboard",
    { "functions/a.js": "export const onRequest = ({ env }) => env.DB.prepare('')", "wrangler.json": {} },
    /Will not work:\n.*env\.DB: is a binding/
  ],
  [
    "a namespace import that is called",
    { "api/a.ts": `import * as moment from "moment"\nexport default () => moment()` },
    /Will not work:\n.*import moment from "moment"/
  ],
  [
    "a variable that a helper reads",
    { "api/a.js": `const need = (name) => process.env[name]\nexport default () => need("SUPABASE_URL")` },
    /they read SUPABASE_URL, and maybe more/
  ],
  [
    "the role of a Lambda function",
    {
      "serverless.json": { functions: { a: { handler: "b.get", url: true } } },
      "b.js": `require("@aws-sdk/client-ssm")\n${lambda}`
    },
    /Will not work:\n.*b\.js: the AWS SDK no longer gets the function's role/
  ],
  [
    "the type of a project's own OpenFaaS template",
    {
      "stack.yml": "provider:\n  name: openfaas\nfunctions:\n  a: { lang: node10, handler: a }",
      "template/node10/index.js": `require("get-stdin")`,
      "a/handler.js": ""
    },
    /a\/handler\.js \(openfaas-classic\)/
  ]
])("names %s", async (_, files, note) => expect((await translate(files)).printed).toMatch(note))

it.each([
  "gcloud functions deploy wipe-dev --entry-point wipe --allow-unauthenticated\ngcloud functions deploy wipe",
  "# gcloud functions deploy wipe --allow-unauthenticated\ngcloud functions deploy wipe --no-allow-unauthenticated"
])("keeps a Google function private with %j", async (script) => {
  const { settings } = await translate({ "deploy.sh": script, "index.js": "exports.wipe = (req, res) => {}" })
  expect(settings.routes).toMatchObject([{ blocked: expect.stringContaining("IAM") }])
})

it("keeps variables as they are written, and reads an access check from another file", async () => {
  const { settings } = await translate({
    "stack.yml":
      "provider: { name: openfaas }\nfunctions:\n  a: { lang: node22, handler: a, environment_file: [env.yml], " +
      "environment: { ID: 1234567890123456789, ZIP: 01234, VERSION: 1.10 } }",
    "env.yml": "environment: { jwt_auth: true }",
    "a/handler.js": ""
  })
  expect(settings.env).toEqual({ ID: "1234567890123456789", ZIP: "01234", VERSION: "1.10" })
  expect(settings.routes).toMatchObject([{ blocked: expect.stringContaining("token") }])
})

it.each([
  [`import { schedule as cron } from "@netlify/functions"\nexport const handler = cron("@hourly", () => {})`, ""],
  [`const all = require("@netlify/functions")\nexports.handler = all.schedule("@hourly", () => {})`, ""],
  ["export default () => {}", `[context.production.functions.a]\nschedule = "@hourly"`]
])("gives a scheduled Netlify function no URL: %j", async (code, more) => {
  const { settings } = await translate({ "netlify.toml": `[build]\nfunctions = "fn"\n${more}`, "fn/a.js": code })
  expect(settings.routes).toEqual([expect.objectContaining({ schedule: "@hourly" })])
})

it("takes the safe side of a Serverless condition, a computed input and an overridden method", async () => {
  const { settings } = await serverless(
    {
      a: { handler: "a.get", url: true, events: [{ schedule: { rate: "rate(1 day)", inputPath: "$.detail" } }] },
      b: { handler: "a.get", condition: "IsProd", events: [{ httpApi: "GET /debug" }] }
    },
    { resources: { extensions: { ApiGatewayMethodAGet: { Properties: { AuthorizationType: "AWS_IAM" } } } } }
  )
  expect(settings).toMatchObject({ routes: [{ path: "/*" }], blocked: expect.stringContaining("access check") })
})

it("gives no route to a handler that .vercelignore lists", async () => {
  const { settings } = await translate({
    ".vercelignore": "admin.*\r\n",
    "vercel.json": {},
    "api/a.js": "export default () => {}",
    "api/admin.js": "export default () => {}"
  })
  expect(settings).toMatchObject({ routes: [{ path: "/api/a" }] })
})
