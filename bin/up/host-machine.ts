/** With `up --here`, this host is a machine, and its agent runs in the process of `up`. */
import { join } from 'node:path'
import { KubeConfig } from '@kubernetes/client-node'
import type { Logger } from 'pino'
import type { ApiServer } from '../../api-server/main.ts'
import { MACHINES_GROUP, machineUser } from '../../crds/access/identity.ts'
import { connect } from '../../lib/client/client.ts'
import { certificateRenewal } from '../../node-agent/machine/certificate.ts'
import { runAgent } from '../../node-agent/main.ts'
import { openUnitDriver } from '../../node-agent/units/open.ts'
import { machineNameOfHost } from '../daemons/machine-name.ts'
import { machineIdentity } from './machines.ts'
import { removeUnusedSlices } from './slices.ts'

interface HostMachine {
  readonly name: string
  /** The reason for the choice of unit driver. */
  readonly driverReason: string
  /** Stops the agent and its units. */
  close(): Promise<void>
}

interface HostMachineOptions {
  readonly server: ApiServer
  readonly dataDir: string
  readonly leaseDurationMs: number
  readonly log: Logger
  /** Called if the agent fails. */
  readonly onFailure: (error: unknown) => void
}

export async function startHostMachine({
  server,
  dataDir,
  leaseDurationMs,
  log,
  onFailure,
}: HostMachineOptions): Promise<HostMachine> {
  const name = machineNameOfHost()
  const { driver, reason } = await openUnitDriver({ kind: 'auto', dataDir: join(dataDir, 'here'), log })
  const file = (file: string) => join(dataDir, 'pki', file)
  const certificateFile = file(`machine-${name}.crt`)
  const files = { caFile: file('ca.crt'), certificateFile, keyFile: file(`machine-${name}.key`) }
  const { kubeconfig, certificate, key, ca } = await machineIdentity(server, name, server.url, '127.0.0.1', files)
  const tls = { cert: certificate, key, ca }
  const config = new KubeConfig()
  config.loadFromString(kubeconfig)
  const client = connect({ kubeconfig: config, userAgent: 'flotilla-agent' })
  const subject = { commonName: machineUser(name), organizations: [MACHINES_GROUP] }
  // The API server maintains the CA file.
  const saveTrustBundle = async () => undefined
  const renewal = certificateRenewal({ client, machineName: name, subject, tls, certificateFile, saveTrustBundle, log })
  const stop = new AbortController()
  const running = runAgent({
    client,
    name,
    driver,
    dataDir: join(dataDir, 'here'),
    leaseDurationMs,
    isTemporary: true,
    serve: { host: '127.0.0.1', port: 0, tls },
    renewal,
    log,
    signal: stop.signal,
  }).catch(onFailure)
  return {
    name,
    driverReason: reason,
    close: async () => {
      stop.abort()
      await running
      await driver.close({ stopUnits: true })
      await client.close()
      await removeUnusedSlices(driver)
    },
  }
}
