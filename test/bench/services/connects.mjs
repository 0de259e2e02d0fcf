/** `connects.mjs ADDRESS PORT MS` opens connections in 8 concurrent loops and prints the rate per second. */
import { connect } from 'node:net'

const SIDE_BY_SIDE = 8
const [address, port, ms] = process.argv.slice(2)
const begun = performance.now()
let count = 0

const next = () => {
  if (performance.now() - begun >= Number(ms)) return
  const socket = connect(Number(port), address, () => {
    count += 1
    socket.resetAndDestroy() // its port can be used again at once
    next()
  })
  socket.on('error', (error) => {
    console.error(error.message)
    process.exit(1)
  })
}
for (let at = 0; at < SIDE_BY_SIDE; at++) next()
process.once('exit', () => console.log(count / ((performance.now() - begun) / 1_000)))
