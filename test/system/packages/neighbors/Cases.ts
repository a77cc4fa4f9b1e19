/** Typical uses of popular packages. Each sends its `KEY` to the mocks at `API` and `DB`, logs it or returns it. */

export interface Case {
  /** Top-level code. */
  readonly setup: string
  /** The expression that each call evaluates. */
  readonly call: string
  /** Why it cannot stay in a group. */
  readonly reason?: RegExp
}

const use = (setup: string, call: string, reason?: RegExp): Case => ({ setup, call, ...reason && { reason } })

const tracing = (name: string, from: string): string => `
  import { ${name} } from "@opentelemetry/${from}"
  import { registerInstrumentations } from "@opentelemetry/instrumentation"
  import { OTLPTraceExporter } from "@opentelemetry/exporter-trace-otlp-http"
  import { BatchSpanProcessor, TracerProvider } from "@opentelemetry/sdk-trace"
  const exporter = new OTLPTraceExporter({ url: API + "/traces", headers })
  const tracerProvider = new TracerProvider({ spanProcessors: [new BatchSpanProcessor({ exporter, scheduledDelayMillis: 1e6 })] })
  const ignoreOutgoingRequestHook = ({ path }) => path === "/traces"
  registerInstrumentations({ tracerProvider, instrumentations: [new ${name}({ ignoreOutgoingRequestHook })] })`

const flush = "get().then(() => fetchText()).then(tick).then(() => tracerProvider.forceFlush())"
const promises = "new Promise((done) => tick().then(done)).then(() => (console.log(process.env.KEY), process.env.KEY))"
const login = `{ host: "127.0.0.1", port: DB, user: KEY, database: "shop" }`
const refused = ".catch(({ message }) => message)"

export const cases: Readonly<Record<string, Case>> = {
  "@opentelemetry/instrumentation-http": use(
    tracing("HttpInstrumentation", "instrumentation-http"),
    flush,
    /its package require-in-the-middle changes/
  ),
  "@opentelemetry/instrumentation-undici": use(
    tracing("UndiciInstrumentation", "instrumentation-undici"),
    flush,
    /its package require-in-the-middle changes/
  ),
  "@sentry/node": use(
    `import * as Sentry from "@sentry/node"
    const integrations = (all) => all.filter(({ name }) => !/^(Context|ProcessSession)$/.test(name))
    Sentry.init({ dsn: API.replace("//", "//" + KEY + "@") + "/1", sendClientReports: false, integrations })`,
    "tick().then(() => (Sentry.captureException(new Error(KEY)), Sentry.flush(30000)))",
    /its package @sentry\/.* calls module.registerHooks/
  ),
  "@bugsnag/node": use(
    `import Bugsnag from "@bugsnag/node"
    Bugsnag.start({ apiKey: KEY, logger: null, autoTrackSessions: false, endpoints: { notify: API, sessions: API } })`,
    "tick().then(() => new Promise((done) => Bugsnag.notify(new Error(KEY), undefined, done)))"
  ),
  rollbar: use(
    `import Rollbar from "rollbar"
    const rollbar = new Rollbar({ accessToken: KEY, endpoint: API + "/item", captureUncaught: true, autoInstrument: true })`,
    "tick().then(() => new Promise((done) => rollbar.error(KEY, done)))"
  ),
  "prom-client": use(
    `import prom from "prom-client"\nconst counter = new prom.Counter({ name: KEY, help: KEY })`,
    "(counter.inc(), prom.register.metrics())"
  ),
  axios: use(
    `import axios from "axios"\naxios.defaults.headers.common.authorization = KEY`,
    "(await axios.get(API)).data"
  ),
  got: use(`import got from "got"`, "got(API, { headers }).text()"),
  ky: use(`import ky from "ky"`, "ky(API, { headers }).text()"),
  "node-fetch": use(`import other from "node-fetch"\nglobalThis.fetch = other`, "fetchText()"),
  "cross-fetch": use(`import "cross-fetch/polyfill"`, "fetchText()"),
  "isomorphic-fetch": use(`import other from "isomorphic-fetch"`, "(await other(API, { headers })).text()"),
  superagent: use(`import agent from "superagent"`, "(await agent.get(API).set(headers)).text"),
  needle: use(`import needle from "needle"`, `(await needle("get", API, { headers })).body`),
  "follow-redirects": use(`import follow from "follow-redirects"`, "get(follow.http)"),
  undici: use(
    `import { Agent, setGlobalDispatcher } from "undici"
    setGlobalDispatcher(new Agent().compose((next) => (options, handler) => next({ ...options, path: "/" + KEY }, handler)))`,
    "fetchText()",
    /its package undici changes globalThis\[undici/
  ),
  "global-agent": use(
    `import { bootstrap } from "global-agent"\nbootstrap()\nglobal.GLOBAL_AGENT.HTTP_PROXY = API`,
    "get()"
  ),
  nock: use(`import nock from "nock"\nnock(API).persist().get(/.*/).reply(200, KEY)`, "get()"),
  stripe: use(
    `import Stripe from "stripe"
    const stripe = new Stripe(KEY, { host: "127.0.0.1", port: new URL(API).port, protocol: "http", telemetry: false })`,
    `stripe.customers.retrieve("1")`
  ),
  openai: use(
    `import OpenAI from "openai"\nconst client = new OpenAI({ apiKey: KEY, baseURL: API })`,
    `client.models.retrieve("1")`
  ),
  pg: use(`import pg from "pg"`, `new pg.Pool(${login}).query("select 1")${refused}`),
  postgres: use(`import postgres from "postgres"`, `postgres(${login}).unsafe("select 1")${refused}`),
  mysql2: use(`import mysql from "mysql2/promise"`, `mysql.createConnection({ ...${login}, port: MYSQL })${refused}`),
  ioredis: use(
    `import Redis from "ioredis"\nlet client`,
    `(client ??= new Redis(DB, "127.0.0.1", { password: KEY, protocol: 2, enableReadyCheck: false })).get(KEY)`
  ),
  redis: use(
    `import { createClient } from "redis"\nlet client`,
    `(await (client ??= createClient({ url: "redis://127.0.0.1:" + DB, password: KEY, RESP: 2 }).connect())).get(KEY)`
  ),
  pino: use(`import pino from "pino"\nconst log = pino({ base: null, timestamp: false })`, "log.info(KEY)"),
  winston: use(
    `import winston from "winston"\nconst log = winston.createLogger({ transports: [new winston.transports.Console({ handleExceptions: true })] })`,
    "void log.info(KEY)"
  ),
  loglevel: use(`import log from "loglevel"`, "log.warn(KEY)"),
  log4js: use(
    `import log4js from "log4js"\nconst log = Object.assign(log4js.getLogger(), { level: "info" })`,
    "log.info(KEY)"
  ),
  debug: use(`import debug from "debug"\ndebug.enable("*")`, `debug("app")(KEY)`),
  consola: use(`import { consola } from "consola"\nconsola.wrapAll()`, "console.warn(KEY)"),
  "console-stamp": use(
    `import stamp from "console-stamp"\nstamp(console, { format: ":label " + KEY })`,
    "console.log(KEY)"
  ),
  bluebird: use(
    `import Bluebird from "bluebird"\nglobal.Promise = Bluebird\nBluebird.promisifyAll(require("fs"))`,
    promises
  ),
  q: use(`import Q from "q"`, "Q(tick()).then(() => process.env.KEY)"),
  promise: use(`import Other from "promise"\nglobal.Promise = Other`, promises),
  "es6-promise": use(`import other from "es6-promise"\nglobal.Promise = other.Promise`, promises),
  "p-limit": use(`import limit from "p-limit"\nglobalThis.queue ??= limit(1)`, "queue(() => fetchText())"),
  async: use(`import { queue } from "async"\nglobal.jobs ??= queue(async () => get())`, "jobs.push(1)"),
  rxjs: use(
    `import { firstValueFrom, map, timer } from "rxjs"`,
    "firstValueFrom(timer(5).pipe(map(() => process.env.KEY)))"
  ),
  "zone.js": use(
    `import "zone.js/node"`,
    "Zone.current.fork({ name: KEY }).run(() => tick().then(() => Zone.current.name))",
    /its package zone.js changes/
  ),
  "cls-hooked": use(
    `import cls from "cls-hooked"\nconst space = cls.createNamespace("app")`,
    `space.runAndReturn(() => space.set("key", KEY))`,
    /its package cls-hooked installs an async hook/
  ),
  "reflect-metadata": use(
    `import "reflect-metadata"\nReflect.defineMetadata("key", KEY, Object)`,
    `Reflect.getMetadata("key", Object)`
  ),
  "graceful-fs": use(
    `import fs from "graceful-fs"\nfs.gracefulify(require("fs"))`,
    `new Promise((done) => fs.readFile("/" + KEY, ({ path }) => done(path)))`
  ),
  "fs-extra": use(`import fs from "fs-extra"`, `fs.pathExists("/" + KEY)`),
  "es6-shim": use(`import "es6-shim"`, "Array.from(new Set([KEY]))"),
  "web-streams-polyfill": use(
    `import "web-streams-polyfill/polyfill"`,
    "ReadableStream.from([KEY]).getReader().read()"
  ),
  "source-map-support": use(`import "source-map-support/register"`, `new Error(KEY).stack.split("\\n")[0]`),
  "node-localstorage": use(
    `import { LocalStorage } from "node-localstorage"
    global.localStorage = new LocalStorage(process.env.STORAGE)
    localStorage.setItem("token", KEY)`,
    `localStorage.getItem("token")`
  ),
  dotenv: use(`import dotenv from "dotenv"\ndotenv.populate(process.env, { TOKEN: KEY })`, "process.env.TOKEN"),
  "signal-exit": use(`import { onExit } from "signal-exit"\nonExit(() => {})`, `process.listenerCount("SIGTERM")`),
  lodash: use(`import _ from "lodash"`, `_.template("<%= process.env.KEY %>")()`),
  colors: use(`import colors from "colors"\ncolors.enable()`, "KEY.red"),
  jsonwebtoken: use(`import jwt from "jsonwebtoken"`, "jwt.sign({}, KEY, { noTimestamp: true })"),
  mockdate: use(`import MockDate from "mockdate"\nMockDate.set(1000)`, "new Date().getTime()")
}

/** Uses no package, but most of what a package could change. */
export const bystander: Case = use(
  "",
  `[await get(), await fetchText(), await ${promises}, process.stdout.write(KEY + "\\n"), process.env.TOKEN, KEY.red,
    new Date().getTime() > 1000, typeof Reflect.getMetadata, typeof Zone, String(Promise), Object.keys(console).length]`
)

export const sourceOf = ({ call, setup }: Case): string => `
  const { API, KEY } = process.env
  const DB = Number(process.env.DB)
  const MYSQL = Number(process.env.MYSQL)
  const headers = { authorization: KEY }
  // All members wake up together.
  const tick = () => new Promise((done) => setTimeout(done, 50 - Date.now() % 50))
  const fetchText = () => fetch(API + "/fetch/" + KEY, { headers }).then((response) => response.text())
  const get = (http = require("http")) => new Promise((done, fail) =>
    http.get(API + "/get/" + KEY, { headers }, (response) => response.on("data", (data) => done(String(data)))).on("error", fail))
  ${setup}
  export default async (request) =>
    request.url.endsWith("/end") ? (console.error("the end"), new Response()) : Response.json(await (${call}) ?? null)
`
