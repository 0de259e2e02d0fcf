/**
 * Records the results of Kubernetes in test/fixtures/rbac/kubernetes.json. Run it after changing the
 * objects or the questions, with kube-apiserver, kube-controller-manager, etcd and kubectl on the PATH:
 *
 *     npx tsx test/integration/rbac/record.ts
 */
import { writeFileSync } from 'node:fs'
import { createRawClient } from '../../support/api/raw-api.ts'
import { kubectls } from '../../support/clients/kubectl.ts'
import { createObjects, PARTS } from './answers.ts'
import { startKubeApiServer } from './kube-apiserver.ts'
import { type Answers, RECORDED } from './recorded.ts'

/** How often each query is repeated: if several bindings allow a request, Kubernetes names any one of them. */
const TIMES = 12
const REPEATED_PARTS: readonly string[] = ['subjectReviews', 'localReviews', 'selfReviews']

async function severally(request: () => Promise<Record<string, string>>, times: number): Promise<Answers> {
  const found = new Map<string, Set<string>>()
  for (let time = 0; time < times; time++)
    for (const [question, answer] of Object.entries(await request()))
      found.set(question, (found.get(question) ?? new Set()).add(answer))
  return Object.fromEntries(
    [...found].map(([question, all]) => [question, all.size === 1 ? [...all].join() : [...all].sort()]),
  )
}

async function record(): Promise<void> {
  const kube = await startKubeApiServer()
  const clients: { close(): void }[] = []
  try {
    const requestAs = async (user: string) => {
      const client = createRawClient(kube.port, kube.ca, await kube.issueClient({ commonName: user }))
      clients.push(client)
      return client.request
    }
    const target = { ...kube, requestAs, kubectls: await kubectls() }
    await createObjects(target)
    const recording: Record<string, Answers> = {}
    for (const [part, request] of Object.entries(PARTS))
      recording[part] = await severally(() => request(target), REPEATED_PARTS.includes(part) ? TIMES : 1)
    writeFileSync(RECORDED, `${JSON.stringify({ version: kube.version, ...recording }, undefined, 2)}\n`)
  } finally {
    for (const client of clients) client.close()
    await kube[Symbol.asyncDispose]()
  }
}

await record()
