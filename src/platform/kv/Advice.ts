/** The words that tell an operator what the store needs. PURE. */

/** The two ways out when the store waits for nodes that are down, or behind a network failure. */
export const toResume = (nodes: string): string =>
  `bring back ${nodes}, or give up the writes that may be only there with \`shoal kv recover --accept-loss\``

/** The price of having only two holders. */
export const ofPair = (tiebreaker?: string): string =>
  `with two nodes, the key-value store stops if ${tiebreaker ?? "its tiebreaker, which `shoal kv status` names,"} ` +
  "fails; failover needs a third running node"
