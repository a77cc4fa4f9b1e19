/** Recognizes hosts that only this machine can reach. PURE. */

const octet = "(?:25[0-5]|2[0-4]\\d|[01]?\\d?\\d)"
const pattern = new RegExp(`^(?:localhost|::1|\\[::1\\]|(?:::ffff:)?127(?:\\.${octet}){3})$`, "i")

/** Matches `localhost`, 127.0.0.0/8 (also IPv4-mapped) and `::1` (also in brackets). `host` has no port, and is never resolved. */
export const isLoopback = (host: string): boolean => pattern.test(host)
