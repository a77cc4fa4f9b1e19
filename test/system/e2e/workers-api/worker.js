import fetching from "./fetching.js"
import messages from "./messages.js"
import runtime from "./runtime.js"
import { serve } from "./serve.js"

export default { fetch: serve({ ...fetching, ...messages, ...runtime }) }
