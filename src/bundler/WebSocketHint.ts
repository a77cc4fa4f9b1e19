/** Points out `--single-instance` to an app that probably keeps its WebSocket clients in memory. */
import * as Packages from "./Packages.ts"

const servers = ["socket.io", "ws"]
/** Packages that apps use to pass messages between their instances. */
const brokers = /^(?:@socket\.io\/.+-adapter|socket\.io-redis|redis|ioredis|nats|@nats-io\/.+|amqplib)$/

/** Returns the notices for the project that contains `folder`. */
export const notices = (folder: string): ReadonlyArray<string> => {
  const names = Object.keys(Packages.manifestOf(Packages.projectOf(folder)).dependencies ?? {})
  const server = servers.find((name) => names.includes(name))
  if (server === undefined || names.some((name) => brokers.test(name))) return []
  return [
    `the app uses ${server} and may run as several instances, which do not share clients. ` +
    "If it broadcasts from memory, deploy it with --single-instance"
  ]
}
