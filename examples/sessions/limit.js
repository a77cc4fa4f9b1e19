// Express middleware that admits `max` requests from each client in a fixed window, across all nodes.
export const limit = (kv, { max, seconds }) => async (req, res, next) => {
  if (await kv.increment(req.ip, 1, { expirationTtl: seconds }) <= max) return next()

  const { expiration = 0 } = await kv.getWithMetadata(req.ip)
  res.set("retry-after", Math.max(1, Math.ceil(expiration + 1 - Date.now() / 1000))).sendStatus(429)
}
