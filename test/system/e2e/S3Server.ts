/** Runs SeaweedFS on loopback as an S3 server that checks signatures, behind a proxy that can fail requests. */
import { AwsClient } from "aws4fetch"
import { spawn } from "node:child_process"
import { once } from "node:events"
import * as Fs from "node:fs"
import * as Http from "node:http"
import * as Net from "node:net"
import * as Path from "node:path"
import { waitUntil } from "../../tools/Waiting.ts"

const host = "127.0.0.1"
export const credentials = { accessKeyId: "test-key", secretAccessKey: "test-secret" }

const listen = async (server: Net.Server): Promise<number> => {
  await once(server.listen(0, host), "listening")
  return (server.address() as Net.AddressInfo).port
}

export const start = async (folder: string, bucket: string) => {
  const probes = Array.from({ length: 8 }, () => Net.createServer())
  const ports = await Promise.all(probes.map(listen))
  await Promise.all(probes.map((probe) => once(probe.close(), "close")))
  const [config, port] = [Path.join(folder, "s3.json"), ports[6]]
  const keys = [{ accessKey: credentials.accessKeyId, secretKey: credentials.secretAccessKey }]
  Fs.mkdirSync(folder, { recursive: true })
  Fs.writeFileSync(config, JSON.stringify({ identities: [{ name: "test", credentials: keys, actions: ["Admin"] }] }))
  const listeners = ["master", "volume", "filer", "s3"].flatMap((part) => [`-${part}.port`, `-${part}.port.grpc`])
  const weed = spawn("weed", [
    "server",
    "-s3",
    `-dir=${folder}`,
    `-ip=${host}`,
    `-ip.bind=${host}`,
    `-s3.config=${config}`,
    "-master.telemetry=false",
    "-master.volumeSizeLimitMB=256",
    "-volume.max=100",
    "-s3.port.iceberg=0",
    ...listeners.map((flag, at) => `${flag}=${ports[at]}`)
  ], {
    cwd: folder,
    stdio: "ignore",
    env: { PATH: process.env["PATH"], HOME: folder, AWS_EC2_METADATA_DISABLED: "true" }
  })
  await once(weed, "spawn")
  const client = new AwsClient({ ...credentials, service: "s3", region: "us-east-1", retries: 0 })
  const send = (method: string, path: string, body?: string | Uint8Array<ArrayBuffer>) =>
    client.fetch(`http://${host}:${port}/${bucket}${path}`, { method, ...body !== undefined && { body } })
  const state: { isFailing?: ((request: Http.IncomingMessage) => boolean) | undefined } = {}
  const proxy = Http.createServer((request, response) => {
    if (state.isFailing?.(request) === true) {
      return void request.resume().on(
        "end",
        () => response.writeHead(403).end("<Error><Code>QuotaExceeded</Code></Error>")
      )
    }
    const { headers, method, url: path } = request
    request.pipe(
      Http.request(
        { host, port, method, path, headers },
        (answer) => answer.pipe(response.writeHead(answer.statusCode ?? 500, answer.headers))
      )
        .on("error", () => response.destroy())
    )
  })
  const stop = async () => {
    proxy.close().closeAllConnections()
    weed.kill("SIGKILL")
  }
  const isReady = async () => (await send("PUT", "")).status < 500 && (await send("PUT", "/ready", "1")).ok
  await waitUntil("the S3 server", () => isReady().catch(() => false)).catch((error) =>
    stop().then(() => Promise.reject(error))
  )
  const find = async (query: string) =>
    Array.from((await (await send("GET", query)).text()).matchAll(/<Key>([^<]*)/g), ([, key = ""]) => key)
  return { endpoint: `http://${host}:${await listen(proxy)}`, find, send, state, stop }
}
