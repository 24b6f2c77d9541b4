package config

import "time"

// Default returns the defaults listed in docs/configuration.md. Required fields are empty, so the
// result is not valid by itself.
func Default() *Config {
	return &Config{
		Server: Server{
			SocketPath:           "/run/openbao-kms/kms.sock",
			SocketMode:           0o660,
			BindSocket:           AfterProbes,
			MetricsAddress:       "127.0.0.1:8081",
			HealthAddress:        "127.0.0.1:8082",
			MaxConcurrentStatus:  16,
			MaxConcurrentEncrypt: 32,
			MaxConcurrentDecrypt: 64,
		},
		OpenBao: OpenBao{Timeout: Duration(2 * time.Second)},
		Auth: Auth{
			Method:                MethodJWT,
			LoginBeforeExpiry:     Duration(5 * time.Minute),
			TokenRenewalIncrement: Duration(time.Hour),
		},
		TPM:   TPM{Device: "/dev/tpmrm0"},
		State: State{Mode: OnDisk, Path: "/var/lib/openbao-kms/state/key-registry.json"},
		Bootstrap: Bootstrap{
			GraceTimeout:  Duration(time.Minute),
			RetryInterval: Duration(time.Second),
		},
		Status: Status{
			ProbeInterval:      Duration(30 * time.Second),
			DeepProbeInterval:  Duration(5 * time.Minute),
			StatusMaxStaleness: Duration(2 * time.Minute),
		},
		Rotation: Rotation{
			Mode:                   ModeObserved,
			ActivationDelay:        Duration(2 * time.Minute),
			StableObservationCount: 3,
			RejectVersionRollback:  true,
		},
		Logging: Logging{
			Level:                "info",
			Format:               FormatJSON,
			LogOpenBaoRequestIDs: true,
			DebugCorrelation:     DebugCorrelation{TTL: Duration(15 * time.Minute)},
		},
	}
}

// Default omits the auth method sections, because a Config has only the one selected by
// auth.method.

func defaultJWT() *JWTAuth {
	return &JWTAuth{Source: SourceFile, MinRemainingTTL: Duration(2 * time.Minute), ClockSkewLeeway: Duration(30 * time.Second)}
}
