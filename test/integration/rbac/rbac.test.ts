import { readFileSync } from 'node:fs'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { startTestServer, type TestServer } from '../../support/api/api-server.ts'
import { kubectls } from '../../support/clients/kubectl.ts'
import { createObjects, PARTS, type Part, type ServerUnderTest } from './answers.ts'
import { type Answers, RECORDED } from './recorded.ts'

type Recording = { readonly version: string } & Readonly<Record<Part, Answers>>
const kubernetes: Recording = JSON.parse(readFileSync(RECORDED, 'utf8'))

const ADMIN_READS_VOLUMES = 'admin drains machines, and so reads where data is stored'

/** Intentional differences from Kubernetes, with their reasons. */
const MEANT: readonly (readonly [part: Part, question: RegExp, why: string])[] = [
  ['ruleReviews', /^(?:view|edit|admin) in team: .*\.flotilla\.dev$/, 'the roles for people include our own kinds'],
  ['ruleReviews', /^(?:view|edit|admin) in team: nodes/, 'permission to read machines also covers nodes'],
  [
    'ruleReviews',
    /^(?:view|edit|admin) in team: (?:pods|units)(?:\/history)?\.metrics\.k8s\.io$/,
    'load is served without an add-on',
  ],
  ['subjectReviews', /^overseer: get nodes$/, 'permission to read machines also covers nodes'],
  ['ruleReviews', /in team: events\.events\.k8s\.io$/, 'events are the same ones in both groups'],
  ['ruleReviews', /in team: ingresses\/log\.networking\.k8s\.io$/, 'an Ingress has an access log'],
  ['ruleReviews', /in team: ingresses\/check\.networking\.k8s\.io$/, 'the proxies check an Ingress on request'],
  [
    'ruleReviews',
    /^(?:edit|admin) in team: persistentvolumeclaims\/(?:export|files)$/,
    "an editor can reach a volume's files",
  ],
  ['ruleReviews', /^(?:edit|admin) in team: pods\/resize$/, 'an editor can resize a pod, as it can replace one'],
  ['ruleReviews', /^(?:view|edit|admin) in team: namespaces\/images$/, 'a namespace has images of its own'],
  ['ruleReviews', /^admin in team: (?:persistentvolumes|storageclasses\.storage\.k8s\.io)$/, ADMIN_READS_VOLUMES],
  ['subjectReviews', /^admin: get persistentvolumes -n team$/, ADMIN_READS_VOLUMES],
  ['localReviews', /^admin: get persistentvolumes -n team$/, ADMIN_READS_VOLUMES],
  ['attempts', /^admin: a role for volumes by the administrator of a namespace$/, ADMIN_READS_VOLUMES],
  ['localReviews', /: get \/logs$/, 'a refused question is called by its kind'],
  ['impersonations', /^sven as (?:Group|Uid|Extra)/, 'headers without a user are a bad request, not an error of ours'],
]

const test = suite(`authorization matches Kubernetes ${kubernetes.version}`)

let api: TestServer
let target: ServerUnderTest

test.before(async () => {
  api = await startTestServer()
  const { port, request, pki } = api
  const requestAs = async (user: string): Promise<TestServer['request']> => {
    const as = api.caller(await pki.issueClient({ commonName: user }))
    return (method, path, rest) => request(method, path, { ...rest, as })
  }
  const [ca, admin, newest] = [pki.caCertificate, await pki.adminCredentials(), (await kubectls()).slice(-1)]
  target = { port, ca, admin, request, requestAs, kubectls: newest }
  await createObjects(target)
})
test.after(async () => api[Symbol.asyncDispose]())

/** Only the newest available kubectl is used. */
function questionsOf(part: Part, ours: Readonly<Record<string, string>>): string[] {
  const recorded = Object.keys(kubernetes[part])
  return [...new Set([...Object.keys(ours), ...(part === 'kubectlAnswers' ? [] : recorded)])]
}

for (const [part, request] of Object.entries(PARTS) as [Part, (typeof PARTS)[Part]][])
  test(part, async () => {
    const ours = await request(target)
    const differing = questionsOf(part, ours).filter((question) => {
      const theirs = [kubernetes[part][question]].flat()
      return !theirs.includes(ours[question])
    })
    const meant = MEANT.filter(([where]) => where === part)
    const faults = differing.filter((question) => !meant.some(([, pattern]) => pattern.test(question)))
    const shown = faults.map((question) => ({ question, ours: ours[question], kubernetes: kubernetes[part][question] }))
    assert.equal(shown, [])
    for (const [, pattern, why] of meant)
      assert.ok(
        differing.some((question) => pattern.test(question)),
        `no difference any more: ${why}`,
      )
  })

test("a namespace's admin can neither list the fleet's volumes nor grant more than it holds", async () => {
  const request = await target.requestAs('admin')
  assert.is((await request('GET', '/api/v1/persistentvolumes')).code, 403)
  const rules = [{ verbs: ['delete'], apiGroups: [''], resources: ['persistentvolumes'] }]
  const body = { metadata: { name: 'more' }, rules }
  assert.is((await request('POST', '/apis/rbac.authorization.k8s.io/v1/namespaces/team/roles', { body })).code, 403)
})

test.run()
