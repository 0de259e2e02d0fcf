// deadline: 300 s
/** Compares the decoder with the JSON and protobuf pairs, with every field set, that ship with Kubernetes' API types. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { suite } from 'uvu'
import * as assert from 'uvu/assert'
import { decodeProtobuf } from '../../../api-server/http/protobuf/index.ts'
import { MESSAGES } from '../../../api-server/http/protobuf/tables.ts'
import { API_TYPES, goPackage } from '../../support/api/kubernetes-sources.ts'

const test = suite('protobuf corpus')

for (const release of ['v1.34.0', 'HEAD'])
  test(`every kind of ${release} decodes to the JSON that Go writes for it`, () => {
    const directory = goPackage(API_TYPES, `api/testdata/${release}`)
    let compared = 0
    for (const file of readdirSync(directory).filter(
      (name) => name.endsWith('.pb') && !name.includes('after_roundtrip'),
    )) {
      const expected = JSON.parse(readFileSync(join(directory, file.replace(/pb$/, 'json')), 'utf8'))
      if (!MESSAGES.has(`${expected.apiVersion}.${expected.kind}`) && expected.kind !== 'DeleteOptions') continue
      assert.equal(decodeProtobuf(readFileSync(join(directory, file))), expected, file)
      compared++
    }
    assert.ok(compared > 80, `compared only ${compared} kinds`)
  })

test.run()
