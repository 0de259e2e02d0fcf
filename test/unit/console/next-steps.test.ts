import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { ALL_KINDS } from '../../../bin/console/page/kinds.ts'
import { parseNextStep } from '../../../bin/console/page/next-steps.ts'
import { NETWORK_POLICIES } from '../../../lib/client/resources.ts'

const test = suite('next steps')

/** The expected value is the URL of a link or the title of a button. */
// biome-ignore format: a table
const TABLE: readonly (readonly [line: string, expected: string | undefined])[] = [
  ['  kubectl label --overwrite machine m1 disk=ssd rack=a', 'Label m1 disk=ssd rack=a'],
  ['kubectl uncordon m1', 'Uncordon'],
  ['flotilla start web@1.service', 'Restart'],
  ['flotilla why pod/shop/web-1', '/pods/shop/web-1'],
  ['get m1 ready: flotilla why machine/m1', '/machines/m1'],
  ['flotilla journal a.service -n 50', '/units/a.service'],
  ['kubectl logs web-1 -n shop -c init --previous', '/pods/shop/web-1'],
  ['kubectl describe deployment web -n shop', '/workloads/deployment/shop/web?show=events'],
  ['flotilla get machine m1 -o yaml', '/machines/m1?show=yaml'],
  ['kubectl get pods -n shop --show-labels', '/pods?namespace=shop'],
  ['flotilla update approve all', '/updates/all'],
  ['allow it in spec.ingress: kubectl edit networkpolicy wall -n shop', '/edit/networkpolicies.networking.k8s.io/shop/wall'],
  [`kubectl patch service web -n shop -p '{"spec":{"selector":{"app":"a"}}}'`, 'Patch Service web'],
  [`skip its cleanup: kubectl patch configmaps a -n shop --type merge -p '{"metadata":{"finalizers":[]}}'`, 'Remove finalizers of a'],
  ['if it hangs, end it: kubectl delete job c-1 -n shop', 'Delete Job c-1'],
  ['if m1 is permanently down: flotilla machine remove m1 --force, or kubectl delete pod a -n shop --force', undefined],
  ['flotilla why widget/shop/a', undefined],
  ['check that "flotilla up" is running', undefined],
]

for (const [line, expected] of TABLE)
  test(`"${line}" becomes ${expected ?? 'text'}`, () => {
    const { text, command, control } = parseNextStep(line, [...ALL_KINDS, NETWORK_POLICIES])
    assert.is(control && ('href' in control ? control.href : control.title), expected)
    assert.is(text + command, line.trim())
  })

test.run()
