import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { decodeProtobuf } from '../../../../api-server/http/protobuf/index.ts'
import type { Pod } from '../../../../crds/kubernetes/pod/index.ts'
import recorded from '../../../fixtures/protobuf/pod-security.json' with { type: 'json' }

const test = suite('security fields in protobuf')

// The fixture holds a pod spec and kube-apiserver 1.34's protobuf encoding of that pod.
test('every security field is decoded, including false and zero', () => {
  const { spec } = decodeProtobuf(Buffer.from(recorded.base64, 'base64')) as Pod
  const { containers, ...expected } = recorded.spec
  const { hostUsers, runtimeClassName, securityContext } = spec
  assert.equal({ hostUsers, runtimeClassName, securityContext }, expected)
  assert.equal(spec.containers[0]?.securityContext, containers[0]?.securityContext)
})

test.run()
