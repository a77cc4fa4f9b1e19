/** The HTTP client for an OpenTelemetry collector. It uses the CA and client certificates configured in the `OTEL_*`
 * variables. */
import * as NodeHttpClient from "@effect/platform-node/NodeHttpClient"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import type * as HttpClient from "effect/http/HttpClient"
import * as Layer from "effect/Layer"
import { readFileSync } from "node:fs"
import process from "node:process"
import { createSecureContext } from "node:tls"
import * as SystemError from "../../../os/SystemError.ts"
import * as TextFile from "../../../os/text/TextFile.ts"
import * as OtelSettings from "./OtelSettings.ts"

/** Builds the client. If a certificate or key file is unusable, calls `onProblem` and continues without that file. */
export const layer = (
  { variables }: OtelSettings.Settings,
  signal: OtelSettings.Signal,
  onProblem: (cause: string) => void
): Layer.Layer<HttpClient.HttpClient> => {
  const pem = (option: string): string | undefined => {
    const name = OtelSettings.variableFor(variables, signal, option)
    const path = variables[name]
    if (path === undefined) return undefined
    try {
      const text = TextFile.decode(readFileSync(path))
      if (text?.includes("-----BEGIN ") === true) return text
      onProblem(`${name} must point to a file in PEM format`)
    } catch (cause) {
      // Do not log the value, because the user may have supplied the private key itself instead of a path.
      onProblem(`${name} must be the path of a readable file (${SystemError.codeOf(cause)})`)
    }
    return undefined
  }
  const ca = pem("CERTIFICATE")
  const identity = { cert: pem("CLIENT_CERTIFICATE"), key: pem("CLIENT_KEY") }
  const hasIdentity = isKeyPair(identity)
  if (!hasIdentity && (identity.cert ?? identity.key) !== undefined) {
    onProblem(
      "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY "
        + "must point to a certificate and its unencrypted key"
    )
  }
  if (ca === undefined && !hasIdentity) return FetchHttpClient.layer
  // `fetch` accepts no TLS options, so use `node:http` with the proxy settings that `fetch` would use.
  const proxyEnv = process.env["NODE_USE_ENV_PROXY"] === "1" ? process.env : undefined
  return Layer.provide(
    NodeHttpClient.layerNodeHttpNoAgent,
    NodeHttpClient.layerAgentOptions({ keepAlive: true, proxyEnv, ca, ...(hasIdentity ? identity : {}) })
  )
}

const isKeyPair = ({ cert, key }: Readonly<Record<"cert" | "key", string | undefined>>): boolean => {
  if (cert === undefined || key === undefined) return false
  try {
    createSecureContext({ cert, key })
    return true
  } catch {
    return false
  }
}
