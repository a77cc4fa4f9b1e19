export default function Chart() {
  return <p>The first chart</p>
}
