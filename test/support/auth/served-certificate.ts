import { X509Certificate } from 'node:crypto'
import { connect } from 'node:tls'

/** Returns the certificate that a TLS server on loopback currently presents. */
export function fetchServedCertificate(port: number): Promise<X509Certificate> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host: '127.0.0.1', port, rejectUnauthorized: false }, () => {
      resolve(new X509Certificate(socket.getPeerCertificate().raw))
      socket.destroy()
    })
    socket.on('error', reject)
  })
}
