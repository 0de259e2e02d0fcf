// deadline: 240 s
/** kubectl's streaming commands against real Docker: older versions over SPDY, newer ones over WebSocket. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createWriteStream, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { text } from 'node:stream/consumers'
import { pipeline } from 'node:stream/promises'
import type { V1Status } from '@kubernetes/client-node'
import * as assert from 'uvu/assert'
import { createWebSocketStream, WebSocket } from 'ws'
import { loadKubeconfig } from '../../../bin/cli/client/kubeconfig.ts'
import { LABEL } from '../../../crds/keys/containers.ts'
import { Deployment, Pod } from '../../../crds/kubernetes/index.ts'
import { CHANNEL, unframe } from '../../../node-agent/server/channels.ts'
import { importClientNode } from '../../support/api/client-node.ts'
import { runCommand } from '../../support/clients/cli.ts'
import { type KubectlRunOptions, kubectls } from '../../support/clients/kubectl.ts'
import { BUSYBOX } from '../../support/pods/dockerd.ts'
import { isReady, type PodMachine, startPodMachine } from '../../support/pods/pod-machine.ts'
import { dataFrame, FIN, framesIn, streamOpener } from '../../support/pods/spdy-client.ts'
import { runProcess } from '../../support/processes/process.ts'
import { suiteOf } from '../../support/requirements.ts'
import { tempDir } from '../../support/temp-dir.ts'
import { until } from '../../support/until.ts'

const test = suiteOf('kubectl streams to pods', { needs: ['root', 'docker', 'namespaces'] })
const clients = await kubectls()
const NAMESPACE = { namespace: 'default' }
let machine: PodMachine

type Container = Pod['spec']['containers'][number]

const shell = (name: string, script: string, more = {}) =>
  ({ name, image: BUSYBOX, command: ['sh', '-c', script], ...more }) as Container

async function createPod(name: string, containers: readonly Container[], spec = {}): Promise<void> {
  const pod = { nodeName: 'm1', terminationGracePeriodSeconds: 0, containers, ...spec } as unknown as Pod['spec']
  await machine.admin.create(Pod, { metadata: { name, labels: { app: name } }, spec: pod }, NAMESPACE)
}

const firstOf = ({ status }: Pod) => status?.containerStatuses?.[0]

test.before(async () => {
  machine = await startPodMachine()
  const page = 'head -c 300000 /dev/zero > /www/page; exec httpd -f -p 127.0.0.1:8080 -h /www'
  await createPod('web', [shell('web', `echo serving; ${page}`), shell('side', 'seq 20; exec sleep 10000')])
  await createPod('falls', [shell('c', 'echo again; [ -e /on ] || exit 1')])
  await createPod('waits', [shell('c', 'true', { image: 'nobody/nothing:1', imagePullPolicy: 'Never' })])
  await createPod('talks', [shell('c', 'read line; echo "got $line"', { stdin: true })], { restartPolicy: 'Never' })
  const share = { resources: { limits: { cpu: '100m' } } }
  await createPod('burns', [shell('fire', 'while :; do :; done', share), shell('smoke', 'exec sleep 10000')])
  const template = { metadata: { labels: { app: 'web' } }, spec: { containers: [{ name: 'web', image: BUSYBOX }] } }
  const spec = { selector: { matchLabels: { app: 'web' } }, template } as unknown as Deployment['spec']
  await machine.admin.create(Deployment, { metadata: { name: 'web' }, spec }, NAMESPACE)
  await Promise.all([
    ...['web', 'talks', 'burns'].map((name) => machine.waitForPod(name, isReady)),
    machine.waitForPod('falls', (pod) => firstOf(pod)?.state?.waiting && firstOf(pod)?.restartCount),
    machine.waitForPod('waits', (pod) => firstOf(pod)?.state?.waiting?.reason === 'ErrImageNeverPull'),
  ])
  const sideLog = ['logs', 'web', '-c', 'side', '--tail=1']
  const options = { kubeconfig: machine.server.kubeconfigPath }
  await until(async () => (await clients[0]?.run(sideLog, options))?.stdout === '20\n', {
    what: 'the log to be written',
    timeoutMs: 20_000,
  })
})
test.after(async () => machine?.[Symbol.asyncDispose]())

interface Row extends Pick<KubectlRunOptions, 'input'> {
  readonly code?: number | number[]
  readonly stdout?: string | RegExp
  readonly stderr?: RegExp
}

/** Every kubectl sends the same request, so only one is run. */
const LOGS: Readonly<Record<string, Row>> = {
  'logs web -c web': { stdout: 'serving\n' },
  'logs web -c side --tail=2': { stdout: '19\n20\n' },
  // kubectl decides the order.
  'logs web --all-containers --prefix --tail=1': {
    stdout: /^(?:\[pod\/web\/(?:web\] serving|side\] 20)\n){2}$/,
  },
  'logs -l app=web -c side --limit-bytes=4': { stdout: /^\d+\n\d/ },
  'logs web -c side --since=1h --timestamps --tail=1': { stdout: /^\d{4}-\d\d-\d\dT[\d:]{8}\.\d{9}Z 20\n$/ },
  'logs web -c web --since-time=2100-01-01T00:00:00Z': { stdout: '' },
  'logs web -c web -p': { code: 1, stderr: /previous terminated container "web" in pod "web" not found/ },
  'logs waits': { code: 1, stderr: /container "c" in pod "waits" is waiting to start: ErrImageNeverPull/ },
  'wait --for=condition=Ready pod/web': { stdout: /condition met/ },
}

/** Older versions use SPDY, newer ones WebSocket. */
const COMMANDS: Readonly<Record<string, Row>> = {
  'exec web -c side -- sh -c echo${IFS}out;echo${IFS}err>&2;exit${IFS}7': {
    code: 7,
    stdout: 'out\n',
    stderr: /^err$/m,
  },
  'exec -i deploy/web -c side -- wc -c': { input: 'twelve bytes', stdout: '12\n' },
  'exec web -c other -- true': { code: 1, stderr: /container other is not valid for pod web/ },
  // The exit code is Docker's: 126 in 20.10, and 127 in 28.
  'exec web -c side -- nothing': { code: [126, 127], stdout: /"nothing": executable file not found/ },
}

test('logs --previous works while a crash-looping container is replaced', async () => {
  const options = { kubeconfig: machine.server.kubeconfigPath }
  const previous = async () => (await clients[0]?.run(['logs', 'falls', '--previous'], options))?.stdout
  await until(async () => (await previous()) === 'again\n', { what: 'what it said before', timeoutMs: 20_000 })
})

for (const { path, version, run, start } of clients) {
  const kubectl = (args: readonly string[], options = {}) =>
    run(args, { kubeconfig: machine.server.kubeconfigPath, ...options })

  for (const [line, { code = 0, stdout, stderr = /(?:)/, input }] of Object.entries(
    version === clients[0]?.version ? { ...LOGS, ...COMMANDS } : COMMANDS,
  ))
    test(`${version}: ${line}`, async () => {
      const ended = await kubectl(line.split(' '), input === undefined ? {} : { input })
      assert.ok([code].flat().includes(ended.code ?? -1), `exit code ${ended.code}: ${ended.stderr}`)
      if (typeof stdout === 'string') assert.is(ended.stdout, stdout)
      else if (stdout) assert.match(ended.stdout, stdout)
      assert.match(ended.stderr, stderr)
    })

  test(`${version}: cp copies in both directions`, async () => {
    const dir = tempDir()
    const bytes = randomBytes(3_000_000)
    writeFileSync(join(dir, 'there'), bytes)
    mkdirSync(join(dir, 'back'))
    for (const words of [
      ['cp', join(dir, 'there'), 'web:/tmp/file', '-c', 'side'],
      ['cp', 'web:/tmp/file', join(dir, 'back/file'), '-c', 'side'],
    ])
      assert.is((await kubectl(words)).code, 0)
    assert.ok(readFileSync(join(dir, 'back/file')).equals(bytes))
  })

  test(`${version}: run -i --rm exits with the code of its command`, async () => {
    const overrides = JSON.stringify({ spec: { nodeName: 'm1' } })
    const words = ['run', '-i', '--rm', '--restart=Never', 'once', `--image=${BUSYBOX}`, `--overrides=${overrides}`]
    const ended = await kubectl([...words, '--', 'sh'], { input: 'echo hello; exit 3' })
    assert.is(ended.code, 3, ended.stderr)
    assert.match(ended.stdout, /^hello$/m)
  })

  test(`${version}: the terminal has the client's size`, async () => {
    const script = 'until stty size | grep -v "^0 0"; do sleep 0.05; done'
    const line = `exec web -c side -it -- sh -c '${script}'`
    const command = `stty rows 33 cols 99; ${path} --kubeconfig ${machine.server.kubeconfigPath} ${line}`
    const { stdout } = await runProcess(['script', '-qec', command, '/dev/null'], { timeoutMs: 20_000 })
    assert.match(stdout, /^33 99\r?$/m)
  })

  test(`${version}: port-forward reaches a listener on localhost`, async () => {
    await using forward = await start(['port-forward', 'pod/web', ':8080', ':9'], {
      kubeconfig: machine.server.kubeconfigPath,
    })
    const [, port] = await forward.waitForLine(/127\.0\.0\.1:(\d+) -> 8080/, { timeoutMs: 20_000 })
    const [, closed] = await forward.waitForLine(/127\.0\.0\.1:(\d+) -> 9$/)
    const pages = await Promise.all([1, 2, 3].map(() => fetch(`http://127.0.0.1:${port}/page`).then((it) => it.text())))
    assert.equal(
      pages.map(({ length }) => length),
      [300_000, 300_000, 300_000],
    )
    await fetch(`http://127.0.0.1:${closed}`).catch(() => undefined)
    await forward.waitForLine(/error forwarding port 9: connect ECONNREFUSED/)
  })

  test(`${version}: top reports the usage of pods and machines`, async () => {
    const rows = async (...words: readonly string[]) => {
      const { stdout, stderr } = await kubectl(['top', ...words, '--no-headers'])
      return [stderr, ...stdout.trimEnd().split('\n')].filter(Boolean).map((row) => row.split(/ +/))
    }
    // A newly observed container has no usage yet.
    const [fire = [], ...others] = await until(
      async () => {
        const found = await rows('pods', '-l', 'app=burns', '--containers', '--sort-by=cpu')
        return found.some((row) => /^[1-9]\d*m$/.test(row[2] ?? '')) ? found : undefined
      },
      { what: 'a busy container', timeoutMs: 20_000 },
    )
    assert.equal(
      [fire, ...others].map(([pod, name]) => `${pod} ${name}`),
      ['burns fire', 'burns smoke'],
    )
    assert.ok(Number.parseInt(fire[2] ?? '', 10) <= 200, fire.join(' '))
    assert.ok((await rows('pods', '-A')).some(([namespace, name]) => namespace === 'default' && name === 'web'))
    assert.match((await rows('nodes')).join('\n'), /^m1,\d+m,\d+%,\d+Mi,\d+%$/)
  })

  test(`${version}: a command is killed when its client disconnects`, async () => {
    const seconds = `12${version.slice(2)}`
    const running = await start(['exec', 'web', '-c', 'side', '--', 'sleep', seconds], {
      kubeconfig: machine.server.kubeconfigPath,
    })
    const side = (await machine.dockerd.engine.containers()).find((one) => one.labels[LABEL.container] === 'side')
    const isThere = async () =>
      (await machine.dockerd.engine.run(side?.id ?? '', ['ps'], 5_000)).output.includes(`sleep ${seconds}`)
    await until(isThere, { what: 'the command', timeoutMs: 20_000 })
    await running.stop('SIGINT')
    await until(async () => !(await isThere()), { what: 'its end', timeoutMs: 20_000 })
  })
}

/** The processes of the pod's other container, and the listeners on its localhost. */
const INSPECT = 'ps; wget -qO- http://127.0.0.1:8080/page | wc -c'
const SEEN = /sleep 10000[\s\S]*^300000$/m

test('an ephemeral container is added to a running pod', async () => {
  const body = { spec: { ephemeralContainers: [shell('joins', INSPECT, { targetContainerName: 'side' })] } }
  const options = { ...NAMESPACE, type: 'merge', subresource: 'ephemeralcontainers', body } as const
  await machine.admin.patch(Pod, 'web', options)
  const its = ({ status }: Pod) => status?.ephemeralContainerStatuses?.[0]?.state?.terminated
  const pod = await machine.waitForPod('web', its)
  assert.is(its(pod)?.reason, 'Completed')
  assert.ok(isReady(pod))
  const log = await clients[0]?.run(['logs', 'web', '-c', 'joins'], { kubeconfig: machine.server.kubeconfigPath })
  assert.match(log?.stdout ?? '', SEEN)
})

/** Older versions use a kind that Kubernetes has removed. */
for (const { run } of clients.filter(({ version }) => version === '1.34')) {
  /** Output from before kubectl attaches is not shown, so the container waits for a line of input. */
  const debug = async (command: string, ...words: readonly string[]) => {
    const options = { kubeconfig: machine.server.kubeconfigPath, input: 'go\n' }
    const line = ['debug', `--image=${BUSYBOX}`, '-i', ...words, '--', 'sh', '-c', `read go; ${command}`]
    const { code, stdout, stderr } = await run(line, options)
    assert.is(code, 0, stderr)
    return stdout
  }

  test('kubectl debug adds a container to a running pod', async () => {
    assert.match(await debug(INSPECT, 'web', '-c', 'looks', '--target=side'), SEEN)
  })

  test('debug runs in a copy of a pod', async () => {
    assert.match(await debug('echo up', 'falls', '--copy-to=copy', '--same-node', '-c', 'c'), /^up$/m)
  })
}

test('a log is followed until its container ends', async () => {
  const [client] = clients
  assert.ok(client)
  await createPod('counts', [shell('c', 'echo first; until [ -e /go ]; do sleep 0.05; done; echo last')], {
    restartPolicy: 'Never',
  })
  await machine.waitForPod('counts', (pod) => firstOf(pod)?.state?.running)
  const kubeconfig = machine.server.kubeconfigPath
  const following = await client.start(['logs', '-f', 'counts'], { kubeconfig })
  await following.waitForLine(/^first$/, { timeoutMs: 20_000 })
  await client.run(['exec', 'counts', '--', 'touch', '/go'], { kubeconfig })
  await following.waitForLine(/^last$/, { timeoutMs: 20_000 })
  assert.is((await following.exited).code, 0)
})

test('attach connects to the main process of a container', async () => {
  const [client] = clients
  assert.ok(client)
  const ended = await client.run(['attach', '-i', 'talks'], {
    kubeconfig: machine.server.kubeconfigPath,
    input: 'hello\n',
  })
  assert.is(ended.code, 0, ended.stderr)
  assert.match(ended.stdout, /^got hello$/m)
})

test('flotilla image load imports the images of an archive', async () => {
  const { docker } = machine.dockerd.engine
  const file = join(tempDir(), 'image.tar')
  await docker.getImage(BUSYBOX).tag({ repo: 'brought', tag: '1' })
  await pipeline(await docker.getImage('brought:1').get(), createWriteStream(file))
  await docker.getImage('brought:1').remove()
  const { kubeconfigPath: kubeconfig } = machine.server
  const loaded = await runCommand(['image', 'load', file], { kubeconfig })
  assert.equal(loaded, { code: 0, stdout: 'm1: loaded brought:1\n', stderr: '' })
  assert.ok(await machine.dockerd.engine.image('brought:1'))
  const refused = await runCommand(['image', 'load', file, '--machine', 'm1', 'm2'], { kubeconfig })
  assert.is(refused.code, 1)
  assert.match(refused.stderr, /^m2: .*machines.flotilla.dev "m2" not found\n$/)
  writeFileSync(file, 'no archive')
  assert.match((await runCommand(['image', 'load', file], { kubeconfig })).stderr, 'is not a tar archive')
})

test('flotilla logs shows every container of a pod, or a chosen one', async () => {
  const logs = (line: string) => runCommand(`logs ${line}`.split(' '), { kubeconfig: machine.server.kubeconfigPath })
  assert.match((await logs('pod/default/web')).stdout, /^(?=.* web: serving\n)(?=.* side: 20\n)/s)
  assert.is((await logs('pod/web -c side -n 2 -o cat')).stdout, '19\n20\n')
  assert.match((await logs('pod/web -c nope')).stderr, 'available: web, side')
  assert.match((await logs('pod/waits')).stderr, 'has no container that has started')
  // Its selector matches the pod, but it does not own it.
  assert.is((await logs('deployment/web')).code, 1)
})

/** Opens the stream as the newest kubectl does, which CI may lack. */
async function openSocket(path: string, protocol: string): Promise<WebSocket> {
  const kubeconfig = loadKubeconfig(machine.server.kubeconfigPath)
  const options = {}
  await kubeconfig.applyToHTTPSOptions(options)
  const url = `${machine.server.url.replace('https', 'wss')}/api/v1/namespaces/default/pods/${path}`
  // ws rejects protocol names with a slash, so the request and response headers are hidden from it.
  const socket = new WebSocket(url, { ...options, headers: { 'sec-websocket-protocol': protocol } })
  socket.once('upgrade', ({ headers }) => {
    assert.is(headers['sec-websocket-protocol'], protocol)
    delete headers['sec-websocket-protocol']
  })
  await once(socket, 'open')
  return socket
}

/** Returns the messages of a whole session. `input` is sent once the first message has arrived. */
async function converse(path: string, protocols: string[], input?: string): Promise<string[]> {
  const options = {}
  await loadKubeconfig(machine.server.kubeconfigPath).applyToHTTPSOptions(options)
  const url = `${machine.server.url.replace('https', 'wss')}/api/v1/namespaces/default/pods/${path}`
  const socket = new WebSocket(url, protocols, options)
  const messages: string[] = []
  socket.on('message', (data: Buffer) => messages.push(String(data)))
  if (input) socket.once('message', () => socket.send(input))
  await once(socket, 'close')
  return messages
}

test('the older WebSocket protocols carry commands and logs', async () => {
  const base64 = (text: string) => Buffer.from(text).toString('base64')
  const exec = `web/exec?container=side&stdin=1&stdout=1&command=sh&command=-c&command=${encodeURIComponent('read a; echo $a; exit $a')}`
  assert.equal(await converse(exec, [], '\x000\n'), ['\x01', '\x010\n'])
  const failure = '\x03command terminated with non-zero exit code: 3'
  assert.equal(await converse(exec, ['channel.k8s.io'], '\x003\n'), ['\x01', '\x013\n', failure])
  const [input, output] = [`0${base64('0\n')}`, ['1', `1${base64('0\n')}`]]
  assert.equal(await converse(exec, ['base64.channel.k8s.io'], input), output)
  const success = `3${base64('{"metadata":{},"status":"Success"}')}`
  assert.equal(await converse(exec, ['v4.base64.channel.k8s.io'], input), [...output, success])
  assert.equal(await converse('web/log?container=web', ['binary.k8s.io']), ['', 'serving\n'])
  assert.equal(await converse('web/log?container=web', ['base64.binary.k8s.io']), ['', base64('serving\n')])
})

test('exec works over a WebSocket', async () => {
  const socket = await openSocket('web/exec?container=side&command=cat&stdin=true&stdout=true', 'v5.channel.k8s.io')
  const got: Buffer[] = []
  socket.on('message', (data: Buffer) => got.push(data))
  socket.send(Buffer.from('\0words'))
  socket.send(Buffer.from([CHANNEL.close, CHANNEL.stdin]))
  await once(socket, 'close')
  const messages = got.map(unframe).map(({ channel, payload }) => [channel, payload.toString()])
  assert.equal(messages, [
    [CHANNEL.stdout, 'words'],
    [CHANNEL.status, '{"metadata":{},"status":"Success"}'],
  ])
})

test('port-forward tunnels SPDY over a WebSocket', async () => {
  const tunnel = createWebSocketStream(await openSocket('web/portforward', 'SPDY/3.1+portforward.k8s.io'))
  const got: Buffer[] = []
  tunnel.on('data', (chunk: Buffer) => got.push(chunk))
  const open = streamOpener()
  const about = { port: '8080', requestid: '0' }
  tunnel.write(await open(1, { streamtype: 'error', ...about }))
  tunnel.write(await open(3, { streamtype: 'data', ...about }))
  tunnel.write(dataFrame(3, 'GET /none HTTP/1.0\r\n\r\n', FIN))
  const ended = () => framesIn(Buffer.concat(got)).filter(({ type, flags }) => type === undefined && flags === FIN)
  await until(() => ended().length === 2, { what: 'both streams to end' })
  const data = framesIn(Buffer.concat(got)).filter(({ type, id }) => type === undefined && id === 3)
  assert.match(Buffer.concat(data.map(({ payload }) => payload)).toString(), /^HTTP\/1\.[01] 404/)
  tunnel.destroy()
})

test('exec, log and port-forward work with @kubernetes/client-node', async () => {
  const { Exec, Log, PortForward } = await importClientNode()
  const config = loadKubeconfig(machine.server.kubeconfigPath)
  const streams = () => [new PassThrough(), new PassThrough(), new PassThrough()] as const
  const [stdin, stdout, stderr] = streams()
  const command = ['sh', '-c', 'cat; echo oops >&2; exit 3']
  const ended = new Promise<V1Status>(
    (resolve) => void new Exec(config).exec('default', 'web', 'side', command, stdout, stderr, stdin, false, resolve),
  )
  stdin.end('words')
  assert.equal(await Promise.all([text(stdout), text(stderr)]), ['words', 'oops\n'])
  assert.is((await ended).details?.causes?.[0]?.message, '3')
  const log = new PassThrough()
  await new Log(config).log('default', 'web', 'side', log, { tailLines: 2 })
  assert.is(await text(log), '19\n20\n')
  const forward = new PortForward(config)
  const [input, output, errors] = streams()
  const socket = (await forward.portForward('default', 'web', [8080], output, errors, input)) as WebSocket
  socket.addEventListener('close', () => output.end())
  input.write('GET /page HTTP/1.0\r\n\r\n')
  const page = await text(output)
  assert.is(page.length - page.indexOf('\r\n\r\n') - 4, 300_000)
  const [nothing, none, refused] = streams()
  await forward.portForward('default', 'web', [9], none, refused, nothing)
  assert.match(String((await once(refused, 'data'))[0]), /^error forwarding port 9: connect ECONNREFUSED/)
})

test.run()
