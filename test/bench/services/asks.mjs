/** `asks.mjs NAME COUNT` sends sequential DNS queries to 10.96.0.53 and prints the latency of each in ms. */
import { createSocket } from 'node:dgram'
import { encode } from 'dns-packet'

const [name, count] = process.argv.slice(2)
const question = encode({ type: 'query', id: 1, flags: 256, questions: [{ name, type: 'A' }] })
const socket = createSocket('udp4')
const took = []
let askedMs = 0

const ask = () => {
  askedMs = performance.now()
  socket.send(question)
}
socket.on('message', (answer) => {
  took.push(performance.now() - askedMs)
  if (answer.readUInt16BE(6) !== 1) throw new Error(`${name} is not known`)
  if (took.length < Number(count)) return ask()
  console.log(JSON.stringify(took))
  socket.close()
})
socket.connect(53, '10.96.0.53', ask)
