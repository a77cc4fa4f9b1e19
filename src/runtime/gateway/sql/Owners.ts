/** Chooses the node that opens a database. Every node that sees the same members makes the same choice, and a
 * disagreement costs only time. */
import { hash } from "node:crypto"
import type * as Link from "../../../contract/protocol/Link.ts"
import * as Bounded from "../../../os/Bounded.ts"
import type { PeerPool } from "../forward/PeerPool.ts"

export interface Options {
  readonly self: string
  readonly peers: Pick<PeerPool, "listServing" | "load">
  readonly now: () => number
  readonly hasLeft: () => boolean
}

/** How long a node that could not serve a database is passed over. */
const avoidMs = 5000
const maxEntries = 4096

export class Owners {
  readonly #options: Options
  /** The members in each database's order of preference. */
  readonly #rankings = new Map<string, ReadonlyArray<Link.Member>>()
  readonly #avoided = new Map<string, number>()

  constructor(options: Options) {
    this.#options = options
  }

  /** Call it whenever the members have changed. */
  reset(): void {
    this.#rankings.clear()
  }

  /** `node` is undefined for this one. */
  avoid(namespace: string, node: Link.NodeRef | undefined): void {
    const { now, self } = this.#options
    Bounded.set(this.#avoided, `${node?.id ?? self} ${namespace}`, now() + avoidMs, maxEntries)
  }

  #rank(namespace: string): ReadonlyArray<Link.Member> {
    const ranking = this.#options.peers.listServing()
      .map((member) => ({ member, score: hash("sha256", `${member.id} ${namespace}`) }))
      .sort((a, b) => a.score < b.score ? -1 : 1).map(({ member }) => member)
    Bounded.set(this.#rankings, namespace, ranking, maxEntries)
    return ranking
  }

  /** Returns undefined for this node, which is also the last resort. */
  pick(namespace: string): Link.NodeRef | undefined {
    const { hasLeft, now, peers, self } = this.#options
    const ranking = this.#rankings.get(namespace) ?? this.#rank(namespace)
    const isAvailable = (member: Link.Member): boolean => member.id === self ? !hasLeft() : peers.load(member) !== -1
    const isAvoided = ({ id }: Link.Member): boolean =>
      this.#avoided.size > 0 && (this.#avoided.get(`${id} ${namespace}`) ?? 0) > now()
    const isWanted = (member: Link.Member): boolean => isAvailable(member) && !isAvoided(member)
    const owner = ranking.find(isWanted) ?? ranking.find(isAvailable)
    return owner?.id === self ? undefined : owner
  }
}
