package show

import (
	"bytes"
	"image"
	"image/draw"
	"image/jpeg"
	"slices"
	"strings"
	"testing"

	"gamed/internal/testkit"
)

func TestPhoto_ScaledUprightWithoutMetadata(t *testing.T) {
	photo := image.NewGray(image.Rect(0, 0, 3200, 200))
	draw.Draw(photo, image.Rect(0, 0, 400, 100), image.White, image.Point{}, draw.Src)
	var file bytes.Buffer
	testkit.Must(t, jpeg.Encode(&file, photo, nil))

	corners := []image.Point{{5, 5}, {1595, 5}, {1595, 95}, {5, 95}, {5, 5}, {95, 5}, {95, 1595}, {5, 1595}}
	for i, white := range corners {
		exif := append([]byte("Exif\x00\x00MM\x00*\x00\x00\x00\x08\x00\x01\x01\x12\x00\x03\x00\x00\x00\x01\x00"), byte(i+1), 0, 0)
		scaled, _, err := scalePicture(slices.Concat([]byte{0xff, 0xd8, 0xff, 0xe1, 0, byte(len(exif) + 2)}, exif, file.Bytes()[2:]))
		testkit.Must(t, err)
		got, err := jpeg.Decode(bytes.NewReader(scaled))
		testkit.Must(t, err)
		if red, _, _, _ := got.At(white.X, white.Y).RGBA(); red < 0xf000 || bytes.Contains(scaled, []byte("Exif")) {
			t.Errorf("orientation %d: %v is not white in %v, or the metadata is left", i+1, white, got.Bounds())
		}

		for length := range exif {
			readOrientation(exif[:length])
		}
	}
}

func TestPicture_MaliciousIsRejected(t *testing.T) {
	for content, want := range map[string]string{"GIF89a\xff\xff\xff\xff\x00\x00\x00": "65 million", "<svg><script/></svg>": "want PNG"} {
		if _, _, err := scalePicture([]byte(content)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("scalePicture(%q) = %v, want an error with %q", content, err, want)
		}
	}
	if _, _, err := readPicture(".", "../docs/images/show.png"); err == nil {
		t.Error("readPicture outside the folder succeeded, want an error")
	}
}
