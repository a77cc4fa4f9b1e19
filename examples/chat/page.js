export const page = `<!doctype html>
<meta charset="utf-8">
<title>Chat</title>
<ol></ol>
<form><input name="text" aria-label="Message" required> <button>Send</button></form>
<script type="module">
  const base = location.pathname.replace(/[/]$/, "")
  new EventSource(base + "/events").onmessage = ({ data }) =>
    document.querySelector("ol").append(Object.assign(document.createElement("li"), { textContent: JSON.parse(data) }))

  document.forms[0].onsubmit = async (event) => {
    event.preventDefault()
    const response = await fetch(base + "/", { method: "POST", body: event.target.text.value })
    if (response.ok) event.target.reset()
  }
</script>`
