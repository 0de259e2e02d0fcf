/** Runs the real API server as a simulated process. */
import { X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import { type ApiServer, startApiServer } from '../../../api-server/main.ts'
import type { Registry } from '../../../api-server/registry/registry.ts'
import { Disk, type Files } from '../runtime/disk.ts'
import type { Endpoint } from '../runtime/http-client.ts'
import { createTraceLog } from '../runtime/log.ts'
import { Daemon } from './daemon.ts'
import { Storage, type StorageObserver } from './storage.ts'

const DATA_DIR = '/var/lib/flotilla'
const PKI_DIR = join(DATA_DIR, 'pki')

export class Server {
  readonly #disk = new Disk('server')
  readonly daemon = new Daemon('server', this.#disk, () => this.#run())
  readonly storage: Storage
  endpoint: (Endpoint & { readonly registry: Registry }) | undefined
  /** Runs in the server's process after each start. */
  onStarted: ((server: ApiServer) => void) | undefined

  constructor(pki: Files, observer: StorageObserver) {
    this.#disk.replaceFiles(PKI_DIR, pki)
    this.storage = new Storage(observer)
  }

  readCertificate(identity: string): X509Certificate {
    return new X509Certificate(this.#disk.get(join(PKI_DIR, `${identity}.crt`)).content)
  }

  readPki(): Files {
    return this.#disk.readFiles(PKI_DIR)
  }

  async #run(): Promise<void> {
    const log = createTraceLog()
    const server = await startApiServer({
      dataDir: DATA_DIR,
      listen: '192.0.2.1:6443',
      audit: false,
      recordsProblems: false,
      log,
    })
    this.onStarted?.(server)
    throw await server.failed
  }
}
