package faults

import "tributary/internal/base/rng"

// feature is a part of a plan that is drawn after the basic job. Its name seeds its dice, so a new feature does not
// change the numbers that the others draw.
type feature struct {
	name string
	draw func(*Plan, *dice)
}

// allFeatures lists the features in the order of drawing. A feature may read and overwrite what earlier ones have drawn.
var allFeatures = []feature{
	{"servers", (*Plan).drawManyServers},
	{"silence", (*Plan).drawSilence},
	{"encodings", (*Plan).drawEncodings},
	{"rounds", (*Plan).drawRounds},
	{"store", (*Plan).drawStore},
	{"resubmission", (*Plan).drawResubmission},
	{"prefixes", (*Plan).drawPrefixes},
	{"fragments", (*Plan).drawFragments},
	{"nodes", (*Plan).drawNodes},
	{"registered", (*Plan).drawRegistered},
	{"privacy", (*Plan).drawPrivacy},
	{"moves", (*Plan).drawMoves},
	{"memory", (*Plan).drawMemory},
	{"backups", (*Plan).drawBackups},
	{"tables", (*Plan).drawTables},
	{"operator", (*Plan).drawOperator},
	{"study", (*Plan).drawStudy},
	{"secure", (*Plan).drawSecureSum},
	{"all sites", (*Plan).drawAllSites},
	{"followers", (*Plan).drawFollowers},
	{"bundles", (*Plan).drawBundles},
	{"lan", (*Plan).drawLAN},
	{"hangs", (*Plan).drawHangs},
	{"unfit", (*Plan).drawUnfit},
	{"overrides", (*Plan).drawOverrides},
	{"timed", (*Plan).drawTimed},
	{"clipping", (*Plan).drawClipping},
	{"pieces", (*Plan).drawPieces},
	{"external", (*Plan).drawExternal},
	{"strikes", (*Plan).drawStrikes},
	{"parts", (*Plan).drawParts},
	{"native", (*Plan).drawNative},
	{"rounding", (*Plan).drawRounding},
	{"handovers", (*Plan).drawHandovers},
	{"third copy", (*Plan).drawThirdCopy},
	{"loop", (*Plan).drawLoopCode},
}

// NewPlan draws the schedule of a seed.
func NewPlan(seed uint64) Plan { return drawPlan(seed, allFeatures) }

// drawPlan draws the basic job of a seed, and then the given features.
func drawPlan(seed uint64, features []feature) Plan {
	p := drawBasicJob(seed)
	for _, f := range features {
		f.draw(&p, &dice{key: rng.New(seed, f.name)})
	}
	return p
}
