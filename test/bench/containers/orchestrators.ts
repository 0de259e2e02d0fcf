/** Starts Flotilla and Kubernetes on the isolated host, each with its container runtime and the image. */
import { readFileSync } from 'node:fs'
import { parse } from 'yaml'
import { INSTALLED_FLAGS } from '../flotilla/bundle.ts'
import { FIRST_NODE, startKubernetesCluster } from './kubernetes.ts'
import { drivePodApi } from './pod-api.ts'
import { type Client, createClient, eventually, run, startDaemon, words } from './system.ts'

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

export async function startKubernetes(directory: string) {
  return drivePodApi(await startKubernetesCluster(directory, { nodes: [FIRST_NODE], images: ['../busybox.tar'] }))
}
