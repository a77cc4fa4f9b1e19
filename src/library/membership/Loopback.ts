/** Recognizes hosts that only this machine can reach. PURE. */

const octet = "(?:25[0-5]|2[0-4]\\d|[01]?\\d?\\d)"
const pattern = new RegExp(`^(?:localhost|::1|\\[::1\\]|(?:::ffff:)?127(?:\\.${octet}){3})$`, "i")

/** Matches `localhost`, 127.0.0.0/8 (including its IPv4-mapped form) and `::1` (with or without brackets). `host`
 * must not include a port. No DNS lookup is performed. */
export const isLoopback = (host: string): boolean => pattern.test(host)
