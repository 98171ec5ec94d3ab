package model

import "tributary/internal/core/privacy"

// SetSecret replaces [Config.Secret]. It must be called before the first step.
func (m *Model) SetSecret(key privacy.Key) { m.cfg.Secret = key }
