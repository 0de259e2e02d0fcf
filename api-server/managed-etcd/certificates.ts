/**
 * The certificates of an etcd member, signed by the cluster CA. That CA also signs machine certificates, so etcd
 * additionally requires CLIENT_NAME of clients and PEER_USER of peers. External signing requests may not use either
 * name.
 */
import { mkdir, readFile } from 'node:fs/promises'
import { isIP } from 'node:net'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import type { ControlPlaneCredentials } from '../../lib/domain/server-api/control-plane.ts'
import {
  type KeyPair,
  keyHash,
  keyMatchesCertificate,
  publicKeyOf,
  readCertificate,
  readKey,
  readPair,
  writeCertificate,
  writeKey,
} from '../../lib/pki/certificates.ts'
import { OLD_CA_NAME } from '../pki/authorities.ts'
import type { ClientRequest, Pki } from '../pki/files.ts'
import type { EtcdTls } from '../store/etcd/endpoint.ts'
import { type Addresses, hostOf, localClientUrl } from './addresses.ts'

export const CLIENT_NAME = 'client.etcd.flotilla'
/** In every member's certificate, wherever it listens. */
const SERVER_NAME = 'member.etcd.flotilla'
export const PEER_USER = 'flotilla:etcd-peer'

export interface EtcdFiles {
  readonly ca: string
  readonly server: { readonly certificate: string; readonly key: string }
  readonly peer: { readonly certificate: string; readonly key: string }
}

export interface EtcdCertificates {
  /** For etcd's command line. */
  readonly files: EtcdFiles
  /** The API server's client credentials; follows renewals. */
  readonly client: EtcdTls
  /** Like `client`, but reaches the local member at `localUrl`. */
  clientVia(localUrl: string): EtcdTls
  /** Renews certificates past two thirds of their lifetime. etcd rereads them on every handshake. */
  renew(): Promise<void>
}

/** Issues the certificates that are missing, expiring or lack a name. */
export async function ensureEtcdCertificates(pki: Pki, dataDir: string, member: Addresses): Promise<EtcdCertificates> {
  const hosts = [member.clientUrl, member.peerUrl].map(hostOf)
  const directory = join(dataDir, 'pki')
  const pair = (name: string) => ({ certificate: join(directory, `${name}.crt`), key: join(directory, `${name}.key`) })
  let client = await issue(pki, hosts)
  const listeners = new Set<() => void>()
  const clientVia = (localUrl: string): EtcdTls => ({
    get ca() {
      return Buffer.from(pki.caCertificate)
    },
    get certificate() {
      return Buffer.from(client.certificate)
    },
    get key() {
      return Buffer.from(client.key)
    },
    serverName: SERVER_NAME,
    redirects: new Map([[member.clientUrl, localUrl]]),
    onRenewal(listener) {
      listeners.add(listener)
      return () => listeners.delete(listener)
    },
  })
  return {
    files: { ca: join(directory, 'ca.crt'), server: pair('etcd-server'), peer: pair('etcd-peer') },
    client: clientVia(localClientUrl(member)),
    clientVia,
    async renew() {
      client = await issue(pki, hosts)
      for (const listener of listeners) listener()
    },
  }
}

/** The API server's stored client credentials, for another process. Issues nothing. */
export async function readClientTls(dataDir: string, member: Addresses): Promise<EtcdTls> {
  const read = (file: string): Promise<Buffer> => readFile(join(dataDir, 'pki', file))
  return {
    ca: await read('ca.crt'),
    certificate: await read('etcd-client.crt'),
    key: await read('etcd-client.key'),
    serverName: SERVER_NAME,
    redirects: new Map([[member.clientUrl, localClientUrl(member)]]),
  }
}

/** Returns the API server's client key pair. The member's pairs are only written to files. */
async function issue(pki: Pki, hosts: readonly string[]): Promise<KeyPair> {
  const names = { ...namesOf(['localhost', '127.0.0.1', ...ownAddresses(), ...hosts]), needsOldCaTrust: true }
  const dnsNames = [...names.dnsNames, SERVER_NAME]
  await pki.storedClient('etcd-server', { ...names, commonName: 'flotilla:etcd-server', dnsNames })
  await pki.storedClient('etcd-peer', { ...names, commonName: PEER_USER })
  const client = { commonName: 'flotilla:etcd-client', dnsNames: [CLIENT_NAME], needsOldCaTrust: true }
  return pki.storedClient('etcd-client', client)
}

/** A member's outgoing connections can use any local address, depending on the route. */
function ownAddresses(): string[] {
  const all = Object.values(networkInterfaces()).flatMap((each) => each ?? [])
  return all.filter(({ address }) => !address.startsWith('fe80:')).map(({ address }) => address)
}

function namesOf(hosts: readonly string[]) {
  const all = [...new Set(hosts)]
  return {
    dnsNames: all.filter((host) => isIP(host) === 0),
    ipAddresses: all.filter((host) => isIP(host) !== 0),
  } satisfies Pick<ClientRequest, 'dnsNames' | 'ipAddresses'>
}

type Authority = Omit<ControlPlaneCredentials, 'endpoints'>

/**
 * Permanently adopts the CA of the cluster being joined. Throws if the data directory belongs to another installation,
 * or if key and certificate do not match.
 */
export async function adoptClusterCa(dataDir: string, { caCertificate, caKey, old }: Authority): Promise<void> {
  if (!keyMatchesCertificate({ certificate: caCertificate, key: caKey }))
    throw new Error('the server returned an invalid CA: its key does not match its certificate')
  const directory = join(dataDir, 'pki')
  await mkdir(directory, { recursive: true, mode: 0o700 })
  const own = await readKey(directory, 'ca')
  const hashOf = (key: string) => keyHash(publicKeyOf(key))
  // A server that has the previous CA catches up through the normal CA rotation.
  if (own !== undefined && old !== undefined && hashOf(own) === hashOf(old.key)) return
  if (own !== undefined && hashOf(own) !== hashOf(caKey))
    throw new Error(
      `${dataDir} belongs to another installation (its ${directory}/ca.key differs): join with an empty --data-dir`,
    )
  if (own === undefined && old !== undefined) {
    await writeKey(directory, OLD_CA_NAME, old.key)
    await writeCertificate(directory, OLD_CA_NAME, old.certificate)
  }
  // Write the key first: a certificate without its key cannot be repaired.
  if (own === undefined) await writeKey(directory, 'ca', caKey)
  if ((await readCertificate(directory, 'ca')) === undefined) await writeCertificate(directory, 'ca', caCertificate)
}

/** The CA material that a joining server receives. */
export async function readClusterCa(dataDir: string): Promise<Authority> {
  const directory = join(dataDir, 'pki')
  const [caKey, caCertificate, old] = await Promise.all([
    readKey(directory, 'ca'),
    readCertificate(directory, 'ca'),
    readPair(directory, OLD_CA_NAME),
  ])
  if (caKey === undefined || caCertificate === undefined) throw new Error(`${directory} is missing ca.key or ca.crt`)
  return { caCertificate, caKey, ...(old && { old }) }
}
