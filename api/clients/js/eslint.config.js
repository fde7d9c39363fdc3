import js from '@eslint/js'
import globals from 'globals'

export default [
  { ignores: ['cjs'] },
  js.configs.recommended,
  {
    languageOptions: { globals: globals['shared-node-browser'] },
    rules: { 'eqeqeq': ['error', 'smart'], 'no-shadow': 'error', 'no-var': 'error', 'prefer-const': 'error' },
  },
]
