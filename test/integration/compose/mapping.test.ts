// deadline: 90 s
/** Projects that real Compose loads, and whose objects a real API server validates. */
import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as assert from 'uvu/assert'
import { loadProject } from '../../../bin/compose/project.ts'
import type { ComposeProject } from '../../../bin/compose/schema.ts'
import { type MappedProject, translateProject } from '../../../bin/compose/translate.ts'
import { INGRESS_CONTROLLER } from '../../../crds/keys/ingress.ts'
import { NetworkPolicy, Service } from '../../../crds/kubernetes/index.ts'
import { IngressClass } from '../../../crds/kubernetes/network.ts'
import { CLASS_NAME } from '../../../lib/domain/ingress/class.ts'
import { isComposeFile } from '../../../lib/domain/manifests/compose-file.ts'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { type ProjectFiles, writeProject } from '../../support/compose/compose.ts'
import { suiteOf } from '../../support/requirements.ts'

const test = suiteOf('the mapping of Compose projects', { needs: ['compose'] })
const { signal } = new AbortController()
let server: TestServer

test.before(async () => {
  server = await startTestServer()
  await server.admin.create(IngressClass, { metadata: { name: CLASS_NAME }, spec: { controller: INGRESS_CONTROLLER } })
})
test.after(() => server[Symbol.asyncDispose]())

function load(name: string, files: ProjectFiles): Promise<ComposeProject> {
  return loadProject({ files: [join(writeProject(name, files), 'compose.yaml')] }, signal)
}

async function create({ objects, refusals }: MappedProject): Promise<void> {
  assert.equal(refusals, [])
  const stdin = JSON.stringify({ apiVersion: 'v1', kind: 'List', items: objects })
  const { code, stderr } = await runCommand(['apply', '-f', '-'], { kubeconfig: server.kubeconfig, stdin })
  assert.equal([code, stderr], [0, ''])
}

const MANY_KEYS = `
services:
  2nd_App:
    image: app
    platform: linux/arm64
    pull_policy: always
    entrypoint: [sh, -c]
    command: [echo $$HOME]
    environment: {"Logging:Level": debug}
    user: www-data
    group_add: ["44"]
    hostname: app.example
    init: true
    tty: true
    read_only: true
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true", "apparmor=unconfined", "seccomp:unconfined", "label:disable"]
    sysctls: {net.ipv4.tcp_syncookies: 0}
    stop_signal: QUIT
    stop_grace_period: 1m30s
    extra_hosts: ["a.example:192.0.2.1", "b.example=[2001:db8::1]"]
    dns_search: example.org
    dns_opt: ["ndots:1"]
    shm_size: 64m
    tmpfs: ["/run:size=1m"]
    healthcheck: {test: "true", interval: 500ms, start_period: 1m}
    ports: ["8080-8081:80-81", "53:53/udp", "127.0.0.1:9000:9000", "7000", "192.0.2.1:22:22"]
    networks: {default: {aliases: [app.internal]}, back_end: {}, proxy: {}}
    volumes: [./conf:/conf:ro, ./state:/state, shared_data:/data, /cache, /etc/localtime:/etc/localtime:ro]
    secrets: [token]
    configs: [{source: site, target: /etc/site, mode: 0440}]
    deploy: {resources: {limits: {cpus: "1.5", memory: 1g}, reservations: {memory: 64m}}}
    x-flotilla: {host: app.example, port: 80, tls: false}
  task: {image: app, restart: "no", networks: [back_end], volumes: ["shared_data:/data:ro"]}
  retry: {image: app, restart: "on-failure:2", network_mode: none}
  worker: {image: app, scale: 3, volumes: [/scratch, "share:/share"]}
  agent: {image: app, network_mode: host, pid: host, privileged: true, devices: [/dev/fuse]}
networks: {back_end: {internal: true}, proxy: {external: true}}
volumes:
  shared_data: {x-flotilla: {size: 50Gi}}
  share: {driver_opts: {type: nfs, o: "addr=192.0.2.9", device: ":/export"}}
secrets: {token: {environment: TOKEN}}
configs: {site: {content: "price: $$5"}}
`

test('the server accepts the objects of a project with many keys', async () => {
  const project = await load('many_keys', { 'compose.yaml': MANY_KEYS, '.env': "TOKEN='a$b'", 'conf/a b.txt': 'a' })
  assert.equal([project.variables.get('TOKEN'), project.configs.site?.content], ['a$b', 'price: $5'])
  assert.is(project.services['2nd_App']?.configs?.[0]?.mode, 0o440)
  await create(await translateProject(project))
})

test('the override file is read unless several files are given', async () => {
  const directory = writeProject('shop', {
    'compose.yaml': '\uFEFFservices:\r\n  web: {image: base}\r\n',
    'compose.override.yaml': 'services: {web: {image: override}}',
    'production.yaml': 'services: {web: {user: app}}',
  })
  const withFiles = (...names: string[]) =>
    loadProject({ files: names.map((name) => join(directory, name)), expandsDefaultFile: true }, signal)
  const [single, several] = await Promise.all([withFiles('compose.yaml'), withFiles('compose.yaml', 'production.yaml')])
  assert.is(single.services.web?.image, 'override')
  assert.match(single.notes.join(), 'compose.override.yaml')
  assert.equal([several.services.web?.image, several.services.web?.user, several.notes], ['base', 'app', []])
})

test('files are found through COMPOSE_FILE and in parent directories, unless they are given', async () => {
  const directory = writeProject('shop', {
    'compose.yaml': 'services: {web: {image: base}}',
    'compose.override.yaml': 'services: {web: {image: override}}',
    'deploy/live.yaml': 'services: {web: {image: live, profiles: [all]}}',
    '.env': 'COMPOSE_PATH_SEPARATOR=,\nCOMPOSE_FILE=deploy/live.yaml\nCOMPOSE_PROFILES=all\nCOMPOSE_PROJECT_NAME=named',
  })
  const selections = [
    { files: [directory], expandsDefaultFile: true },
    { files: [join(directory, 'compose.yaml')] },
    { files: [], projectDirectory: join(directory, 'deploy') },
  ]
  const projects = await Promise.all(selections.map((selection) => loadProject(selection, signal)))
  assert.equal(
    projects.map(({ name, services }) => `${name} ${services.web?.image}`),
    ['named live', 'named base', 'deploy override'],
  )
})

test('COMPOSE_FILE may add to the file that apply or delete names, but never replaces it', async () => {
  const directory = writeProject('shop', {
    'compose.yaml': 'services: {named: {image: a}}',
    'other.yaml': 'services: {other: {image: a}}',
    '.env': 'COMPOSE_FILE=other.yaml',
  })
  symlinkSync('.', join(directory, 'link'))
  const describeSelection = async (): Promise<string> => {
    const selection = { files: [join(directory, 'compose.yaml')], expandsDefaultFile: true }
    const { services, notes } = await loadProject(selection, signal)
    return `${Object.keys(services).join()}: ${notes.join()}`
  }
  assert.match(await describeSelection(), /^named: COMPOSE_FILE is ignored/)
  const workingDirectory = process.cwd()
  try {
    process.env.COMPOSE_FILE = 'other.yaml'
    assert.match(await describeSelection(), /^named: COMPOSE_FILE is ignored/)
    process.env.COMPOSE_FILE = 'link/compose.yaml:other.yaml'
    assert.match(await describeSelection(), /^named,other: reading/)
    process.chdir(join(directory, '..'))
    process.env.COMPOSE_FILE = 'shop/compose.yaml:shop/other.yaml'
    assert.match(await describeSelection(), /^named,other: reading/, 'relative to the current directory')
    writeFileSync(join(directory, '.env'), 'COMPOSE_FILE=compose.yaml:other.yaml')
    process.env.COMPOSE_FILE = '/srv/blog/compose.yaml'
    assert.match(await describeSelection(), /^named,other: reading/, 'the value for another project hides no .env')
  } finally {
    process.chdir(workingDirectory)
    delete process.env.COMPOSE_FILE
  }
})

test("a checkout's umask changes no object, and a key stays private", async () => {
  const files = {
    'compose.yaml': 'services: {web: {image: a, volumes: ["./conf:/conf:ro"]}}',
    'conf/site': 'a',
    'conf/tls.key': 'b',
  }
  const project = await load('shop', files)
  chmodSync(join(project.directory, 'conf/tls.key'), 0o600)
  const { objects } = await translateProject(project)
  for (const path of Object.keys(files)) chmodSync(join(project.directory, path), 0o600)
  for (const path of ['.', 'conf']) chmodSync(join(project.directory, path), 0o700)
  assert.equal((await translateProject(project)).objects, objects)
})

test('a missing variable is named', async () => {
  const withValue = (value: string) => load('shop', { 'compose.yaml': `services: {a: {image: a, user: "$${value}"}}` })
  const { warnings } = await translateProject(await withValue('{SHOP_USER}'))
  assert.match(warnings.join(), /SHOP_USER.* is not set/)
  assert.match(await withValue('{SHOP_USER:?choose one}').then(() => 'loaded', String), /SHOP_USER.*choose one/)
})

test("a project's paths are told from a machine's, and data is recognized", async () => {
  const mounts = ['../outside:/a:ro', '/srv/media:/b', './small:/c', './large:/d', './kept:/e', './loop:/f']
  const directory = writeProject('shop', {
    'compose.yaml': JSON.stringify({ services: { app: { image: 'app', env_file: 'app.env', volumes: mounts } } }),
    'app.env': 'A=1',
    '../outside/file': 'text',
    'small/app.data': 'SQLite format 3\0',
    'large/blob': 'x'.repeat(2 ** 20 + 1),
    'kept/.gitkeep': '',
  })
  mkdirSync(join(directory, 'loop'))
  symlinkSync('.', join(directory, 'loop/self'))
  const mapped = await translateProject(await loadProject({ files: [join(directory, 'compose.yaml')] }, signal))
  assert.match(mapped.refusals.join('\n'), /small holds a database.*\n.*large is larger than 1 MiB.*\n.*loop cannot be/)
  assert.match(mapped.warnings.join('\n'), /^service app: volumes: \/srv\/media is a path on [^\n]*$/)
  const names = mapped.objects.map(({ metadata }) => metadata.name)
  assert.ok(names.includes('dir-kept') && names.some((name) => name.startsWith('app-files-')))
})

test('flotilla expose opens the port of a Compose service, but leaves x-flotilla alone', async () => {
  const services = {
    my_web: { image: 'app', expose: ['8000'], volumes: ['/data'] },
    api: { image: 'app', 'x-flotilla': { host: 'api.example', port: 80 } },
  }
  await create(await translateProject(await load('blog', { 'compose.yaml': JSON.stringify({ services }) })))
  const expose = (word: string) =>
    runCommand(['expose', word, '-n', 'blog', '--host', 'blog.example', '--port=8000'], server)
  assert.match((await expose('service/my_web')).stdout, /my-web-http created\nhttp:\/\/blog.example\/\n$/)
  const service = await server.admin.get(Service, 'my-web-http', { namespace: 'blog' })
  const policy = await server.admin.get(NetworkPolicy, 'my-web-http', { namespace: 'blog' })
  assert.is(service.spec.selector?.['app.kubernetes.io/name'], 'my_web')
  assert.equal(policy.spec?.podSelector, { matchLabels: service.spec.selector })
  assert.equal(policy.spec?.ingress, [{ ports: [{ protocol: 'TCP', port: 8000 }] }])
  assert.match((await expose('statefulset/my-web')).stdout, /^service\/my-web-http unchanged/)
  assert.match((await expose('service/api')).stderr, 'comes from "x-flotilla"')
  assert.match((await expose('service/missing')).stderr, 'has no Compose service "missing"')
})

test('a Compose file is recognized by its top-level keys, even with a syntax error', () => {
  assert.ok(['\uFEFFservices:\r\n  a: [', 'include: [a.yaml]', '{"services": {}}'].every(isComposeFile))
  assert.not.ok(['kind: Thing\nservices: []', 'spec:\n  services: []', '[Service]', '{'].some(isComposeFile))
})

test.run()
