/** Runs the thread that hosts the gateway and executor, and forwards its logs to the node's logger. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type { GatewayLink } from "../../contract/LinkApi.ts"
import * as Executor from "../../contract/protocol/Executor.ts"
import type { Isolation } from "../../contract/protocol/Isolation.ts"
import { SettingsError } from "../../library/settings/SettingsError.ts"
import type { Sockets } from "../../os/process/ServiceManager.ts"
import * as SystemError from "../../os/SystemError.ts"
import * as IsolationSettings from "../../platform/config/IsolationSettings.ts"
import type { NodeConfig } from "../../platform/config/NodeConfig.ts"
import type { LogStore } from "../../platform/telemetry/logs/LogStore.ts"
import * as NodeLogger from "../../platform/telemetry/logs/NodeLogger.ts"
import type * as Gateway from "../../runtime/gateway/Gateway.ts"
import { GatewayThread } from "../../runtime/gateway/GatewayThread.ts"
import * as KeyringMirror from "../../runtime/gateway/KeyringMirror.ts"
import * as NodeSecurity from "../NodeSecurity.ts"
import * as NodeTelemetry from "./NodeTelemetry.ts"

/** The gateway could not open one of its listeners, and has closed the others. Retry after fixing the address or
 * permissions. */
export class GatewayNotOpened extends Schema.TaggedError<GatewayNotOpened>()("GatewayNotOpened", {
  message: Schema.String
}) {}

/** The gateway thread crashed, and in-flight calls were lost. The node must be restarted. */
export class GatewayEnded extends Schema.TaggedError<GatewayEnded>()("GatewayEnded", { cause: Schema.String }) {
  override get message(): string {
    return `the gateway stopped unexpectedly: ${this.cause.split("\n", 1)[0]}`
  }
}

export interface DataPlane extends Gateway.Gateway {
  readonly link: GatewayLink
  /** The local admin token, unless authentication is off. */
  readonly token: string | undefined
  readonly isolation: Isolation | undefined
  readonly failed: Effect.Effect<never, GatewayEnded>
  /** The interval between OpenTelemetry metric exports, or undefined if metric export is disabled. */
  readonly exportIntervalMs: number | undefined
}

/** Starts the gateway thread, unless `started` provides a running thread. The thread stops when the scope closes. */
export const acquireThread = (started: GatewayThread | undefined): Effect.Effect<GatewayThread, never, Scope.Scope> =>
  Effect.acquireRelease(
    Effect.sync(() => started ?? new GatewayThread()),
    (thread) => Effect.promise(() => thread.close())
  )

const isolate = (thread: GatewayThread, isolation: Isolation): Effect.Effect<void, SettingsError> =>
  Effect.tryPromise({
    try: () => thread.isolate(isolation),
    catch: (error) =>
      new SettingsError({ reason: "usage", message: IsolationSettings.explainFailure(SystemError.messageOf(error)) })
  })

export const make = Effect.fnUntraced(function*(options: {
  readonly config: NodeConfig
  readonly bootId: number
  readonly security: Pick<NodeSecurity.Security, "keyring" | "developmentKeyring" | "onRefused">
  readonly isolation?: Isolation | undefined
  readonly thread: GatewayThread
  readonly logStore: LogStore["Service"]
  readonly sockets?: Sockets | undefined
  /** Whether the node that this node replaces is still accepting connections on their shared public sockets. */
  readonly isStandby?: boolean | undefined
  readonly pageToken?: string | undefined
  /** The directory that stores the admin token. Default: the data directory. */
  readonly homeDir?: string | undefined
}): Effect.fn.Return<
  DataPlane,
  GatewayNotOpened | SettingsError | NodeSecurity.KeyNeeded | NodeSecurity.TokenFileError,
  Scope.Scope
> {
  const { logStore, bootId, config, pageToken, security, thread } = options
  if (options.isolation !== undefined) yield* isolate(thread, options.isolation)
  const context = yield* Effect.context<never>()
  const runFork = Effect.runForkWith(context)
  const localToken = yield* NodeSecurity.localToken(config, options.homeDir ?? config.dataDir)
  const telemetry = yield* NodeTelemetry.start(config)
  const gateway = yield* Effect.acquireRelease(
    Effect.tryPromise({
      try: () =>
        thread.open({
          http: { ...config.http, descriptor: options.sockets?.http },
          public: publicSettings(config, options),
          hasOpenPorts: (config.public ?? config.publicTls) !== undefined && config.isFirewalled !== true,
          data: config.data,
          self: { id: config.name, bootId, label: config.label },
          spares: config.spares,
          compileCache: `${config.dataDir}/compile-cache`,
          unsavedDirectory: `${config.dataDir}/unsaved`,
          scratchDirectory: `${config.dataDir}/folders`,
          clients: {
            keepAliveMs: config.keepAliveMs,
            fastHttp: config.fastHttp,
            logsAllRequests: config.logsAllRequests,
            spoolDirectory: `${config.dataDir}/spool`,
            trustProxy: config.trustProxy,
            pageToken,
            localToken
          },
          ring: security.keyring?.ring,
          developmentKeys: security.developmentKeyring && KeyringMirror.of(security.developmentKeyring.ring),
          telemetry,
          onSaid: ({ fields, level, message }) => void runFork(Effect.annotateLogs(levels[level](message), fields)),
          onWritten: (line) => {
            logStore.write(NodeLogger.fromFunctionLog(line))
            runFork(logFunctionLine(line))
          },
          onRequests: (lines) => lines.forEach(logStore.write),
          onRefused: security.onRefused
        }),
      catch: (error) => new GatewayNotOpened({ message: SystemError.messageOf(error) })
    }),
    (gateway) => Effect.promise(() => gateway.close())
  )
  if (security.keyring === undefined) yield* NodeSecurity.requireLoopback([gateway.addresses.http])
  const failed = Effect.promise(() => thread.ended).pipe(
    Effect.flatMap((cause) => Effect.fail(new GatewayEnded({ cause })))
  )
  return {
    ...gateway,
    failed,
    token: localToken?.token,
    isolation: options.isolation,
    link: thread.link,
    exportIntervalMs: NodeTelemetry.exportIntervalMs(telemetry)
  }
})

const publicSettings = (
  { adminDomain, public: plain, publicTls }: NodeConfig,
  { isStandby, sockets }: { readonly sockets?: Sockets | undefined; readonly isStandby?: boolean | undefined }
): Gateway.Options["public"] =>
  (plain ?? publicTls) && {
    public: plain && { ...plain, descriptor: sockets?.public },
    publicTls: publicTls && { ...publicTls, descriptor: sockets?.publicTls },
    adminDomain,
    isStandby
  }

const levels = {
  debug: Effect.logDebug,
  info: Effect.logInfo,
  warn: Effect.logWarning,
  error: Effect.logError
} as const

const logFunctionLine = (
  { callId, dropped, instance, level, name, text, version }: Executor.Log
): Effect.Effect<void> =>
  Effect.annotateLogs(levels[level](Executor.logged.line), {
    function: name,
    version,
    instance,
    ...(callId === undefined ? {} : { callId }),
    ...(dropped === 0 ? {} : { dropped }),
    text
  })
