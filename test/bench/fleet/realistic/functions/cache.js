import { serve, upstream } from "./shared.js"

const size = 50_000
const load = async () => {
  await upstream("GET", "/items/0")
  return new Map(Array.from({ length: size }, (_, id) => [id, { label: "item", tags: [`tag-${id}`], at: Date.now() }]))
}

let cache = await load()
setInterval(() => load().then((fresh) => cache = fresh, (error) => console.error("refresh failed", error)), 20_000)

export default serve((id) => `${cache.get(id % size).label} ${id}`)
