/** Three servers and a machine with an earlier release, whose Ingress, API and pod network are under steady load. */
import { copyFileSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import * as assert from 'uvu/assert'
import { openPinnedApi } from '../../../bin/cli/client/api.ts'
import { ignoreApiError } from '../../../lib/client/api-error.ts'
import { isOlder } from '../../../lib/domain/update/release.ts'
import type { Storage } from '../../support/backups/backup-repository.ts'
import type { ReleaseVersion } from '../../support/builds/packages.ts'
import { importBusyboxScript } from '../../support/pods/import-busybox.ts'
import { commandPath } from '../../support/requirements.ts'
import { until } from '../../support/until.ts'
import { PACKAGES, type UpgradeHosts, WAIT_TIMEOUT_MS } from './hosts.ts'
import { assertNoneMissing, createLoad } from './load.ts'
import { ROLLOUT_TIMEOUT_MS } from './rollout.ts'

export const SERVERS = ['s1', 's2', 's3'] as const
export const ALL: readonly string[] = [...SERVERS, 'web-1']
/** Every host gets these. The hosts that run pods also get `docker.io`, which apt must offer too. */
export const NETWORK_PACKAGES = ['nftables', 'conntrack', 'haproxy']
/** For a fleet with an encrypted network and backups. */
export const PROTECTED_PACKAGES = [...NETWORK_PACKAGES, 'wireguard-tools', 'wireguard-go', 'restic', 'rsync', 'attr']

const WIREGUARD_NETWORK = `{apiVersion: flotilla.dev/v1, kind: Subnet, metadata: {name: flannel}, spec: {cidr: 10.244.0.0/16, backend: {type: wireguard}}}`
/** In 0.2.0, a connection hangs if it reaches a machine before the rule for its new unit, so each machine must answer first. */
const WAIT_FOR_ENDPOINTS = `for host in ${ALL.join(' ')}; do until timeout 2 wget -qO- web:8080/hostname | grep -x $host; do sleep 0.1; done; done`
const LIST_CONTAINERS = "docker inspect -f '{{.Id}} {{.State.Pid}}' $(docker ps -aq)"
const MANIFESTS = `
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 8080}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: web}, spec: {defaultBackend: {service: {name: web, port: {number: 8080}}}}}
---
{apiVersion: flotilla.dev/v1, kind: Unit, metadata: {name: web.service}, spec: {template: {labels: {app: web}}, ports: [{port: 8080}],
  content: "[Service]\\nExecStart=/srv/busybox httpd -f -p 8080 -h /etc\\n[X-Fleet]\\nGlobal=true\\n"}}
---
{apiVersion: v1, kind: Pod, metadata: {name: client}, spec: {nodeName: web-1, containers: [{name: main, image: 'busybox:1',
  command: [sh, -c, '${WAIT_FOR_ENDPOINTS} >/dev/null 2>&1; while sleep 0.1; do wget -qO- web:8080/hostname; done']}]}}`

export class ServingFleet {
  readonly #hosts: UpgradeHosts
  readonly #podHosts: readonly string[]
  readonly #load = createLoad()
  readonly #writtenObjects: string[] = []
  #processes: string[] = []
  /** A server before 0.5.0 accepts connections until it resets them all, so its one stop can interrupt one write. */
  #interruptibleWrites = 0

  /** `podHosts` must include `web-1`. */
  constructor(hosts: UpgradeHosts, podHosts: readonly string[] = ['web-1']) {
    this.#hosts = hosts
    this.#podHosts = podHosts
  }

  async install(version: ReleaseVersion, packages: readonly string[] = NETWORK_PACKAGES): Promise<void> {
    const hosts = this.#hosts
    this.#interruptibleWrites = isOlder(version, '0.5.0') ? SERVERS.length : 0
    await hosts.createAll(ALL, [version])
    for (const name of ALL) {
      copyFileSync(commandPath('busybox') ?? '', hosts.path(name, '/srv/busybox'))
      const wanted = [`${PACKAGES}/${version}.deb`, ...packages]
      if (name !== 'web-1') wanted.push('etcd-server')
      if (this.#podHosts.includes(name)) wanted.push('docker.io')
      const install = `apt install --no-install-recommends ${wanted.join(' ')}`
      await hosts.on(name, `systemctl mask etcd haproxy; ${install}`)
    }
    await hosts.installServers(SERVERS)
    await hosts.on('s1', 'cp $KUBECONFIG /srv/kubeconfig')
    for (const name of this.#podHosts) await hosts.on(name, importBusyboxScript('busybox:1', '/srv/busybox'))
    for (const name of ALL) await hosts.on(name, await hosts.joinLine('s1'))
  }

  apply(manifests: string): Promise<string> {
    return this.#hosts.on('s1', `flotilla apply -f - <<'END'\n${manifests}\nEND`)
  }

  async startWireguard(): Promise<void> {
    await this.apply(WIREGUARD_NETWORK)
    const isConnected = async () => (await this.countSessions()).every((count) => count === '3')
    await until(isConnected, { what: 'the sessions', timeoutMs: ROLLOUT_TIMEOUT_MS })
  }

  /** The number of WireGuard sessions on each host. */
  countSessions(): Promise<string[]> {
    return Promise.all(ALL.map((name) => this.#hosts.on(name, 'wg show flannel.wg latest-handshakes | grep -cvw 0$')))
  }

  /** Gives `s1` the credentials of a repository, and returns the flags that select it there. */
  shareRepository({ url, flags }: Storage): string {
    copyFileSync(flags.at(-1) ?? '', this.#hosts.path('s1', '/srv/credentials'))
    return `--repository ${url} --credentials-file /srv/credentials`
  }

  /** Returns the ID of the snapshot. */
  async backUp(volume: string): Promise<string> {
    const output = await this.#hosts.on('s1', `flotilla volume backup ${volume}`)
    const [, id] = /snapshot (\w+)/.exec(output) ?? []
    assert.ok(id, output)
    return id
  }

  /** Sends the request to a machine, in place of the URL's host, on a new connection. Returns the body. */
  async request(machine: string, url: string): Promise<string> {
    const options = {
      hostname: this.#hosts.machine(machine).address,
      headers: { host: new URL(url).host },
      agent: false,
    }
    const response = await new Promise<IncomingMessage>((resolve, reject) =>
      get(url, options, resolve).on('error', reject),
    )
    const body = await text(response)
    if (response.statusCode !== 200) throw new Error(`status ${response.statusCode}`)
    return body
  }

  /** Deploys a Unit behind an Ingress and a pod that calls it. Returns when both serve, and are under load. */
  async startLoad(): Promise<void> {
    const options = { timeoutMs: WAIT_TIMEOUT_MS }
    await this.apply(MANIFESTS)
    await until(() => Promise.all(ALL.map((name) => this.#getPage(name))), { what: 'the Ingress', ...options })
    await until(async () => !(await this.#listProcesses()).includes('0'), { what: 'the processes', ...options })
    await until(() => this.#readClientLog(), { what: "the pod's first request", ...options })
    this.#processes = await this.#listProcesses()
    for (const name of ALL) this.addLoad(name, () => this.#getPage(name))
    this.#load.add('API', 300, () => this.#writeObject())
  }

  addLoad(name: string, request: () => Promise<unknown>): void {
    this.#load.add(name, 100, request)
  }

  stopLoad(): Promise<void> {
    return this.#load.stop()
  }

  /** Stops the load. Fails if a Unit or container has restarted, a request has failed, or a write is missing. */
  async assertUndisturbed(): Promise<void> {
    await this.stopLoad()
    assert.equal(await this.#listProcesses(), this.#processes)
    const earlier = await this.#readClientLog()
    await until(async () => (await this.#readClientLog()) !== earlier, {
      what: "the pod's next request",
      timeoutMs: WAIT_TIMEOUT_MS,
    })
    const lines = (await this.#readClientLog()).split('\n')
    const { requests, failures } = this.#load
    console.log(`${requests} requests from outside, ${lines.length} from a pod to a Service by name`)
    const podFailures = lines.filter((line) => !ALL.includes(line.slice(line.indexOf(' ') + 1)))
    assert.equal([...failures, ...podFailures], [])
    const stored = (await this.#hosts.on('s1', 'flotilla get configmaps')).split(/\s+/)
    assertNoneMissing('the API', this.#writtenObjects, stored)
  }

  #readClientLog(): Promise<string> {
    return this.#hosts.on('web-1', 'docker logs --timestamps $(docker ps -qf ancestor=busybox:1 -f name=client)')
  }

  #listProcesses(): Promise<string[]> {
    return Promise.all([
      ...ALL.map((name) => this.#hosts.pids(name, 'web')),
      ...this.#podHosts.map((name) => this.#hosts.on(name, LIST_CONTAINERS)),
    ])
  }

  #getPage(name: string): Promise<string> {
    return this.request(name, 'http://any.example/hostname')
  }

  async #writeObject(): Promise<void> {
    const name = `load-${this.#load.requests}`
    try {
      await this.#createConfigMap(name)
    } catch (error) {
      if (!String(error).includes('may have been applied') || this.#interruptibleWrites === 0) throw error
      this.#interruptibleWrites--
      await this.#createConfigMap(name).catch(ignoreApiError(409))
    }
    this.#writtenObjects.push(name)
  }

  /** Each write uses a new connection, to the first server that accepts it. */
  async #createConfigMap(name: string): Promise<void> {
    const hosts = this.#hosts
    const servers = SERVERS.map((each) => ({ host: hosts.machine(each).address, port: 6443, serverName: 'flotilla' }))
    const api = openPinnedApi({ kubeconfig: hosts.path('s1', '/srv/kubeconfig') }, {}, servers)
    const body = { metadata: { name } }
    await api.request('POST', '/api/v1/namespaces/default/configmaps', { body }).finally(() => api.close())
  }
}
