/**
 * `peer.mjs NAME ADDRESS PORT` replies with its name and the client's address, over TCP and UDP. Every write from a
 * client gets a reply.
 */
import { createSocket } from 'node:dgram'
import { createServer } from 'node:net'

const [name, address, port] = process.argv.slice(2)
const answerTo = (caller) => `${name} ${caller.replace('::ffff:', '')}\n`

const tcp = createServer((socket) => {
  const answer = answerTo(socket.remoteAddress ?? '')
  socket.on('error', () => socket.destroy()).on('data', () => socket.write(answer))
})
const udp = createSocket('udp4')
udp.on('message', (_, caller) => udp.send(answerTo(caller.address), caller.port, caller.address))
udp.bind(Number(port), address, () => tcp.listen(Number(port), address, () => console.log('ready')))
