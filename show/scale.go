package show

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"image"
	_ "image/gif" // for image.Decode
	"image/jpeg"
	_ "image/png" // for image.Decode

	"golang.org/x/image/draw"
	"golang.org/x/image/math/f64"
	_ "golang.org/x/image/webp" // for image.Decode

	"gamed/games/trivia"
)

// The host's page scales by the same rules, in upload.js.
const (
	maxPictureSide = 1600       // pixels
	maxPixels      = 65_000_000 // before scaling. A small file can claim any size
	jpegQuality    = 80
)

// scalePicture returns a picture of at most maxPictureSide and trivia.MaxPictureBytes. change describes the conversion for the host. A
// small drawing stays as it is. A JPEG never does, because its metadata may reveal what it shows and where it was taken.
func scalePicture(content []byte) (picture []byte, change string, err error) {
	if !isPicture(content) {
		return nil, "", errors.New("unsupported picture format: want PNG, JPEG, GIF or WebP")
	}

	size, format, _ := image.DecodeConfig(bytes.NewReader(content)) // browsers read more than Go does
	side := max(size.Width, size.Height)
	switch {
	case format != "jpeg" && side <= maxPictureSide && len(content) <= trivia.MaxPictureBytes:
		return content, "", nil
	case int64(size.Width)*int64(size.Height) > maxPixels:
		return nil, "", fmt.Errorf("it has %d × %d pixels, and the limit is 65 million: scale it down", size.Width, size.Height)
	case format == "gif":
		change = "shows only its first frame: an animation may have 512 KiB and 1,600 pixels a side"
	}

	source, _, err := image.Decode(bytes.NewReader(content))
	if err != nil {
		return nil, "", fmt.Errorf("%w: save it again as PNG or JPEG", err)
	}

	for factor := min(1, maxPictureSide/float64(side)); ; factor *= 0.75 {
		var out bytes.Buffer
		upright := orientImage(resizeImage(source, factor), readOrientation(content))
		if err := jpeg.Encode(&out, upright, &jpeg.Options{Quality: jpegQuality}); err != nil || out.Len() <= trivia.MaxPictureBytes {
			return out.Bytes(), change, err
		}
	}
}

// resizeImage draws on white, because JPEG has no transparency.
func resizeImage(source image.Image, factor float64) *image.RGBA {
	scale := func(length int) int { return max(1, int(float64(length)*factor+0.5)) }
	resized := image.NewRGBA(image.Rect(0, 0, scale(source.Bounds().Dx()), scale(source.Bounds().Dy())))
	draw.Draw(resized, resized.Rect, image.White, image.Point{}, draw.Src)
	draw.BiLinear.Scale(resized, resized.Rect, source, source.Bounds(), draw.Over, nil)
	return resized
}

// orientImage applies an Exif orientation. Phones store an upright photo on its side.
func orientImage(source *image.RGBA, orientation int) *image.RGBA {
	width := float64(source.Rect.Dx())
	height := float64(source.Rect.Dy())
	transform, isTurned := map[int]f64.Aff3{
		2: {-1, 0, width, 0, 1, 0},
		3: {-1, 0, width, 0, -1, height},
		4: {1, 0, 0, 0, -1, height},
		5: {0, 1, 0, 1, 0, 0},
		6: {0, -1, height, 1, 0, 0},
		7: {0, -1, height, -1, 0, width},
		8: {0, 1, 0, -1, 0, width},
	}[orientation]
	if !isTurned {
		return source
	}

	bounds := source.Rect
	if transform[0] == 0 {
		bounds = image.Rect(0, 0, bounds.Dy(), bounds.Dx())
	}
	upright := image.NewRGBA(bounds)
	draw.NearestNeighbor.Transform(upright, transform, source, source.Rect, draw.Src, nil)
	return upright
}

// readOrientation returns the Exif orientation of a JPEG, or 0 if it has none.
func readOrientation(content []byte) int {
	const headerLen, entryLen, orientationTag = 8, 12, 0x0112
	_, tiff, _ := bytes.Cut(content, []byte("Exif\x00\x00"))
	if len(tiff) < headerLen {
		return 0
	}

	var order binary.ByteOrder = binary.BigEndian
	if tiff[0] == 'I' {
		order = binary.LittleEndian
	}
	directory := int64(order.Uint32(tiff[4:]))
	if directory+2 > int64(len(tiff)) {
		return 0
	}

	entries := tiff[directory+2:]
	for left := order.Uint16(tiff[directory:]); left > 0 && len(entries) >= entryLen; left-- {
		if order.Uint16(entries) == orientationTag {
			return int(order.Uint16(entries[8:]))
		}
		entries = entries[entryLen:]
	}
	return 0
}
