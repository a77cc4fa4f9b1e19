/** Reads the settings that earlier releases left in service files, configuration files and launch files. PURE. */

/** Up to 0.11.0, `optional` served loopback without a token, but refused proxies. `off` would serve those too. */
export const adminAuth = (text: string): string => text === "optional" ? "required" : text
