export * from '../../../controllers/diagnosis/explain/pod.ts'
