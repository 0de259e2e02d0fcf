/** Starts Flotilla and Kubernetes on the isolated host, each with its container runtime and the image. */
import { randomUUID } from 'node:crypto'
import { existsSync, mkdirSync, readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { parse } from 'yaml'
import { INSTALLED_FLAGS } from '../flotilla/bundle.ts'
import { drivePodApi } from './pod-api.ts'
import {
  type Client,
  CNI_PLUGINS,
  createClient,
  eventually,
  HOST,
  PAUSE_IMAGE,
  run,
  startDaemon,
  writeConfig,
} from './system.ts'

export const CONTAINERD_SOCKET = '/run/containerd/containerd.sock'
const words = (text: string) => text.trim().split(/\s+/)

/** Its defaults include TLS, RBAC, an audit log and a DNS server. It also boots the machine's systemd. */
export async function startFlotillaSystem(program: string) {
  const kubeconfig = '/var/lib/flotilla/kubeconfig'
  startDaemon('flotilla', 'node', program, ...words('up --machines 1 --data-dir /var/lib/flotilla'), ...INSTALLED_FLAGS)
  await eventually('flotilla up', () => /^ready: /m.test(readFileSync('flotilla.log', 'utf8')))
  const { clusters, users } = parse(readFileSync(kubeconfig, 'utf8'))
  const fields = { ...clusters[0].cluster, ...users[0].user }
  const [ca, cert, key] = ['certificate-authority', 'client-certificate', 'client-key'].map((name) =>
    Buffer.from(fields[`${name}-data`], 'base64'),
  )
  const client = createClient({ host: '127.0.0.1', port: 6_443, ca, cert, key })
  await createPodNetwork(client)
  await run('node', program, '--kubeconfig', kubeconfig, 'image', 'load', '../busybox.tar')
  return drivePodApi(client)
}

/** "machine init" does so before any image or pod exists, and Kubernetes starts with its CNI configuration. */
async function createPodNetwork(client: Client): Promise<void> {
  const subnet = { metadata: { name: 'flannel' }, spec: { cidr: '10.244.0.0/16' } }
  await client.call('POST', '/apis/flotilla.dev/v1/subnets', {
    apiVersion: 'flotilla.dev/v1',
    kind: 'Subnet',
    ...subnet,
  })
}

async function startCriRuntime(): Promise<void> {
  mkdirSync('cni')
  const ipam = { type: 'host-local', ranges: [[{ subnet: '10.244.0.0/24' }]], routes: [{ dst: '0.0.0.0/0' }] }
  const bridge = { type: 'bridge', bridge: 'cni0', isGateway: true, ipMasq: true, ipam }
  const plugins = [bridge, { type: 'portmap', capabilities: { portMappings: true } }]
  writeConfig('cni/10-bridge.conflist', { cniVersion: '1.0.0', name: 'pods', plugins })
  const config = `version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "${PAUSE_IMAGE}"
restrict_oom_score_adj = true
disable_apparmor = true
cni = { bin_dir = "${CNI_PLUGINS}", conf_dir = "${resolve('cni')}" }
`
  startDaemon('containerd', 'containerd', '--config', writeConfig('containerd.toml', config))
  await eventually('containerd', () => existsSync(CONTAINERD_SOCKET))
  for (const image of ['pause', 'busybox']) await run('ctr', '-n', 'k8s.io', 'images', 'import', `../${image}.tar`)
}

function writeKubeconfig(name: string, token: string): string {
  return writeConfig(name, {
    apiVersion: 'v1',
    kind: 'Config',
    clusters: [{ name: 'c', cluster: { server: `https://${HOST}:6443`, 'certificate-authority': resolve('tls.crt') } }],
    users: [{ name: 'u', user: { token } }],
    contexts: [{ name: 'c', context: { cluster: 'c', user: 'u' } }],
    'current-context': 'c',
  })
}

/** Without client rate limits, leader election or a DNS server. */
export async function startKubernetes(directory: string) {
  const runtime = startCriRuntime()
  const start = (name: string, flags: string) => startDaemon(name, `${directory}/${name}`, ...words(flags))
  const [admin, node, etcd] = [randomUUID(), randomUUID(), 'http://127.0.0.1:2379']
  const urls = `--listen-client-urls=${etcd} --advertise-client-urls=${etcd}`
  startDaemon('etcd', 'etcd', ...words(`--data-dir=/var/lib/etcd --snapshot-count=10000 ${urls}`))
  const subject = `-subj /CN=bench -addext subjectAltName=IP:${HOST} -keyout tls.key -out tls.crt`
  await run('openssl', ...words(`req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes ${subject}`))
  await run('openssl', ...words('ecparam -name prime256v1 -genkey -noout -out accounts.key'))
  writeConfig('tokens', `${admin},admin,admin,system:masters\n${node},system:node:bench,node,system:nodes\n`)
  await eventually('etcd', () => createClient({ host: '127.0.0.1', port: 2_379 }).call('GET', '/version'))
  const tls = '--tls-cert-file=tls.crt --tls-private-key-file=tls.key'
  start(
    'kube-apiserver',
    `--etcd-servers=${etcd} --advertise-address=${HOST} ${tls} --token-auth-file=tokens --authorization-mode=Node,RBAC
    --service-account-issuer=https://kubernetes.default.svc --service-account-key-file=accounts.key
    --service-account-signing-key-file=accounts.key --service-cluster-ip-range=10.96.0.0/16`,
  )
  const headers = { authorization: `Bearer ${admin}` }
  const client = createClient({ host: HOST, port: 6_443, ca: readFileSync('tls.crt'), headers })
  await Promise.all([runtime, eventually('kube-apiserver', () => client.call('GET', '/readyz'), 100)])
  const kubeconfig = `--kubeconfig=${writeKubeconfig('admin.json', admin)}`
  const shared = `${kubeconfig} ${tls} --leader-elect=false --kube-api-qps=1000 --kube-api-burst=1000`
  const accounts = '--root-ca-file=tls.crt --service-account-private-key-file=accounts.key'
  start('kube-controller-manager', `${shared} ${accounts} --flex-volume-plugin-dir=${resolve('flex')}`)
  start('kube-scheduler', shared)
  const config = writeConfig('kubelet.json', {
    apiVersion: 'kubelet.config.k8s.io/v1beta1',
    kind: 'KubeletConfiguration',
    containerRuntimeEndpoint: `unix://${CONTAINERD_SOCKET}`,
    // Tolerates a host without CAP_SYS_RESOURCE.
    featureGates: { KubeletInUserNamespace: true },
    failSwapOn: false,
    imageGCHighThresholdPercent: 100,
    evictionHard: { 'memory.available': '100Mi' },
    volumePluginDir: resolve('flex'),
    tlsCertFile: resolve('tls.crt'),
    tlsPrivateKeyFile: resolve('tls.key'),
    clusterDNS: ['10.96.0.10'],
    clusterDomain: 'cluster.local',
    kubeAPIQPS: 1_000,
    kubeAPIBurst: 1_000,
  })
  start('kubelet', `--config=${config} --kubeconfig=${writeKubeconfig('node.json', node)} --node-ip=${HOST}`)
  // Flotilla's agent also serves Services. The conntrack limit is global, so it is left alone.
  start('kube-proxy', `${kubeconfig} --cluster-cidr=10.244.0.0/16 --conntrack-max-per-core=0 --oom-score-adj=0`)
  return drivePodApi(client)
}
