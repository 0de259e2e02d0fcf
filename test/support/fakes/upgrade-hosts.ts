/** Debian hosts as the upgrade controller sees them. An installation runs until the test finishes it. */
import type { HostCalls } from '../../../controllers/update/upgrade/host-step.ts'
import type { UpgradePackage, UpgradeSpec } from '../../../crds/upgrade/upgrade.ts'
import { readTrialSettings } from '../../../lib/domain/update/health-gates.ts'
import type { Attempt, Installation } from '../../../lib/domain/upgrade/facts.ts'
import type { HostName } from '../../../lib/domain/upgrade/hosts.ts'

interface FakeHost {
  installed: Installation
  readonly packages: string[]
  attempt?: Attempt
  isOff?: boolean
  isDiskFull?: boolean
}

export const PACKAGE: UpgradePackage = {
  architecture: 'amd64',
  sha256: 'a'.repeat(64),
  build: 'new',
  sizeBytes: 1,
  installedBytes: 1,
}
export const UPGRADE_SPEC: UpgradeSpec = {
  version: '2.0',
  packages: [PACKAGE],
  holders: [],
  soak: '1s',
  healthTimeout: '1m',
}

const OLD: Installation = {
  version: '1.0',
  build: 'old',
  order: 'older',
  status: 'install ok installed',
  architecture: 'amd64',
  store: 'etcd',
  formats: '',
  hasController: true,
}

/** Hosts whose names begin with "s" are servers. */
export class FakeHosts {
  /** The host of each installation, in order. */
  readonly started: string[] = []
  downMember: string | undefined
  readonly #hosts = new Map<string, FakeHost>()

  readonly calls: HostCalls = {
    inspect: async (name) => {
      const { installed, packages, attempt } = this.#reach(name)
      const hostname = String(name)
      const services = hostname.startsWith('s') ? ['flotilla-server'] : []
      const isBusy = attempt?.state === 'running'
      return { hostname, addresses: [], services, isBusy, packages, installed, lastAttempt: attempt }
    },
    copy: async (name, { sha256 }) => {
      const host = this.#reach(name)
      if (host.isDiskFull) return { state: 'refused', message: 'the disk is full' }
      host.packages.push(sha256)
      return { state: 'stored' }
    },
    start: async (name, { id }) => {
      const host = this.#reach(name)
      if (host.attempt?.id === id) return host.attempt
      this.started.push(String(name))
      host.attempt = { id, state: 'running', message: '' }
      return host.attempt
    },
    readAttempt: async (name, id) => {
      const { attempt } = this.#reach(name)
      return attempt?.id === id ? attempt : undefined
    },
    readCheckSettings: async (host) => {
      const before = { running: [], failedUnits: [] }
      return { ...readTrialSettings(undefined), ...host, before, machine: host.machine?.metadata.name }
    },
    findDownMember: async () => this.downMember,
  }

  get installing(): string[] {
    return [...this.#hosts.keys()].filter((name) => this.get(name).attempt?.state === 'running').toSorted()
  }

  get(name: string): FakeHost {
    const host = this.#hosts.get(name) ?? { installed: OLD, packages: [] }
    this.#hosts.set(name, host)
    return host
  }

  setInstalled(name: string, change: Partial<Installation>): void {
    this.get(name).installed = { ...OLD, ...change }
  }

  finish(state: Attempt['state'] = 'upgraded', names = this.installing): void {
    for (const name of names) {
      const host = this.get(name)
      host.attempt = { id: host.attempt?.id ?? '', state, message: state === 'upgraded' ? '' : 'it is broken' }
      if (state === 'upgraded') this.setInstalled(name, { version: '2.0', build: 'new', order: 'same' })
    }
  }

  #reach(name: HostName): FakeHost {
    const host = this.get(String(name))
    if (host.isOff) throw new Error('connection refused')
    return host
  }
}
